import { type BigIntStats, fstatSync, readdirSync, realpathSync, statSync } from 'node:fs';
import { QueueConfigurationException } from '../../../contract/index.js';
import { orUndefined } from '../../../internal/or-undefined.js';

/** The queue's handles on each file that a second library has opened. The garbage collector would close them. */
const abandoned = new Map<string | undefined, Set<object>>();

/**
 * Stops the use of a file that a second SQLite library in this process has opened. A process has one set of POSIX locks, so
 * two libraries write at the same time, and the first to close deletes the other's log
 * (https://sqlite.org/howtocorrupt.html#multiple_copies_of_sqlite_linked_into_the_same_application).
 */
export class SqliteFileGuard {
  readonly #file: string;
  readonly #handle: object;
  readonly #identity: string | undefined;
  /** A library opens the index of the log once, however many connections it has. It is deleted with the log. */
  readonly #indexFile: string;
  #openIndex: string | undefined;
  #uses = 0;

  constructor(file: string, handle: object) {
    this.#file = file;
    this.#handle = handle;
    this.#identity = identityAt(file);
    this.#indexFile = `${realpathSync(file)}-shm`;
  }

  /** Throws if the file was abandoned. That holds until the process ends, because all handles of a library share their log. */
  static assertUsable(file: string): void {
    if (abandoned.has(identityAt(file))) throw sharedFileError(file);
  }

  /** Call it before each use of the handle. Counting the libraries reads every open descriptor, so it happens ever more rarely. */
  assertSafe(): void {
    if (this.#abandonsHandle(Number.isInteger(Math.log2(++this.#uses)))) throw sharedFileError(this.#file);
  }

  mayClose(): boolean {
    return !this.#abandonsHandle(true);
  }

  #abandonsHandle(countsLibraries: boolean): boolean {
    const isShared =
      abandoned.has(this.#identity) || this.#hasLostLog() || (countsLibraries && this.#hasSecondLibrary());
    if (isShared) abandoned.getOrInsert(this.#identity, new Set()).add(this.#handle);
    return isShared;
  }

  /** A log that went together with its database was deleted on purpose. */
  #hasLostLog(): boolean {
    if (this.#openIndex === undefined || identityAt(this.#indexFile) === this.#openIndex) return false;
    return identityAt(this.#file) === this.#identity;
  }

  #hasSecondLibrary(): boolean {
    const index = identityAt(this.#indexFile);
    const libraries = index === undefined ? 0 : openFiles().filter((identity) => identity === index).length;
    // Before its first use, the handle has not opened the index, so its deletion would be harmless.
    if (libraries > 0 && this.#uses > 1) this.#openIndex ??= index;
    return libraries > 1;
  }
}

function sharedFileError(file: string): QueueConfigurationException {
  return new QueueConfigurationException(
    `sql(): another SQLite library in this process has opened "${file}", or its log was deleted. Two libraries would corrupt it. ` +
      'Give the queue its own file, or open this one with better-sqlite3 and check that `npm ls better-sqlite3` shows only one copy.',
  );
}

function identityOf({ dev, ino }: BigIntStats): string {
  return `${dev}:${ino}`;
}

function identityAt(path: string): string | undefined {
  const stats = statSync(path, { bigint: true, throwIfNoEntry: false });
  return stats && identityOf(stats);
}

/** Returns the identity of the file behind each descriptor. Windows lists none, and has locks for each handle. */
function openFiles(): string[] {
  const descriptors = orUndefined(() => readdirSync('/dev/fd')) ?? [];
  // A descriptor may have been closed after it was listed.
  return descriptors.flatMap(
    (name) => orUndefined(() => identityOf(fstatSync(Number(name), { bigint: true }))) ?? [],
  );
}
