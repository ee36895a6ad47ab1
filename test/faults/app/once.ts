import { openSync, closeSync } from 'node:fs';
import { join } from 'node:path';

/** Returns true for the first `times` calls with a name, across all processes of a run, even if they crash. */
export function firstTimes(folder: string, thing: string, times: number): boolean {
  for (let time = 0; time < times; time += 1) {
    try {
      closeSync(openSync(join(folder, `${thing}-${time}.once`), 'wx'));
      return true;
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EEXIST') throw error;
    }
  }
  return false;
}
