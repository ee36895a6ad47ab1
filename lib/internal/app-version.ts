import { readFileSync } from 'node:fs';
import { orUndefined } from './or-undefined.js';

/** The default of `appVersion`: the version of package.json in the working directory. */
export function packageVersion(): string | null {
  const version: unknown = orUndefined(() => JSON.parse(readFileSync('package.json', 'utf8').trim()).version);
  return typeof version === 'string' ? version : null;
}
