import { fstatSync, readdirSync, realpathSync, type Stats, statSync } from 'node:fs';
import { QueueConfigurationException } from '../../../contract/index.js';

/**
 * A process has one set of POSIX locks, so two SQLite libraries in it do not see each other's locks. They write at the same time,
 * and the first to close deletes the other's log (https://sqlite.org/howtocorrupt.html#multiple_copies_of_sqlite_linked_into_the_same_application).
 * Windows has locks for each handle.
 */
function hasSecondLibrary(file: string): boolean {
  if (process.platform === 'win32') return false;
  try {
    // A library opens this file once, however many connections it has.
    const index = statSync(`${realpathSync(file)}-shm`);
    return readdirSync('/dev/fd').filter((descriptor) => isOpenOn(Number(descriptor), index)).length > 1;
  } catch {
    // Nothing has read the file in WAL mode yet, or a sandbox hides the descriptors.
    return false;
  }
}

function isOpenOn(descriptor: number, file: Stats): boolean {
  try {
    const { dev, ino } = fstatSync(descriptor);
    return dev === file.dev && ino === file.ino;
  } catch {
    // It was closed after it was listed.
    return false;
  }
}

/** The queue's handles on the files that a second library has opened. They are kept from the garbage collector, which would close them. */
const abandoned = new Map<string, object[]>();

/** Checks for a second library. If there is one, the handle must be neither used nor closed. */
export function abandonIfShared(file: string, handle: object): boolean {
  if (!abandoned.has(file) && !hasSecondLibrary(file)) return false;
  abandoned.getOrInsert(file, []).push(handle);
  return true;
}

/** Throws once a second library was seen on the file. That holds until the process ends, as the library may have deleted the log. */
export function assertNotShared(file: string): void {
  if (!abandoned.has(file)) return;
  throw new QueueConfigurationException(
    `sql(): another SQLite library in this process has opened "${file}", and two libraries would corrupt it. Give the queue ` +
      'its own file, or open this one with better-sqlite3 and check that `npm ls better-sqlite3` shows only one copy.',
  );
}
