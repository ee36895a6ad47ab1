import { readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs, parseEnv } from 'node:util';
import type { Environment } from './variables.js';

/** Returns the variables of `.env` in a folder. They are used only to explain an error, never as configuration. */
export function peekAtDotEnv(folder: string): Environment {
  const path = join(folder, '.env');
  try {
    // Password managers mount a named pipe here, and reading it could block.
    if (!statSync(path).isFile()) return {};
    // Without these characters, the names are found after a byte order mark and in UTF-16 too.
    return parseEnv(readFileSync(path, 'utf8').replaceAll(/[\0\uFEFF\uFFFD]/g, ''));
  } catch {
    return {};
  }
}

export function nodeEnvFiles(): string[] {
  const option = { type: 'string', multiple: true } as const;
  const options = { 'env-file': option, 'env-file-if-exists': option };
  const { values } = parseArgs({ args: process.execArgv, options, strict: false });
  return [values['env-file'], values['env-file-if-exists']].flat().filter((file) => typeof file === 'string');
}
