import { readFileSync } from 'node:fs';
import * as v from 'valibot';

/** The default of `appVersion`: the version of package.json in the working directory. */
export function packageVersion(): string | null {
  try {
    return v.parse(v.string(), JSON.parse(readFileSync('package.json', 'utf8').trim()).version);
  } catch {
    return null;
  }
}
