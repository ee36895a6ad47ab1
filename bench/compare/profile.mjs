// A CPU profile of a part of this process, when KINETIS_BENCH_PROFILE names a folder.
import { Session } from 'node:inspector/promises';
import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';

/** Starts a profile. Returns a function that stops it and writes `<library> <name>.cpuprofile`. */
export async function startProfile(name, folder = process.env.KINETIS_BENCH_PROFILE) {
  if (folder === undefined) return async () => {};
  await mkdir(folder, { recursive: true });
  const session = new Session();
  session.connect();
  await session.post('Profiler.enable');
  await session.post('Profiler.start');
  return async () => {
    const { profile } = await session.post('Profiler.stop');
    const file = `${process.env.KINETIS_BENCH_LIBRARY} ${name}.cpuprofile`;
    await writeFile(join(folder, file), JSON.stringify(profile));
    session.disconnect();
  };
}
