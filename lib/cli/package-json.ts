// An application names its connections file and its env file in package.json, so that no command needs a flag.
import { existsSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import * as v from 'valibot';
import { QueueConfigurationException } from '../contract/index.js';
import { must, parseOptions, strictOptions } from '../internal/options.js';

const KEY = 'kinetis-queue';
const PATH = must('the path of a file', v.pipe(v.string(), v.nonEmpty()));
const SETTINGS = strictOptions({ config: v.optional(PATH), envFile: v.optional(PATH) });

/** What the CLI reads from the nearest package.json. */
export interface Project {
  /** The folder of package.json. Both paths are relative to it. */
  readonly folder: string;
  readonly config?: string | undefined;
  readonly envFile?: string | undefined;
  /** A MikroORM that is merely installed may belong to another package. */
  readonly dependsOnMikroOrm: boolean;
}

/** Only the nearest file counts. In a monorepo, one further up may configure another application. */
export function findProject(folder: string): Project | null {
  const file = nearestPackageJson(folder);
  if (file === null) return null;
  const { [KEY]: settings = {}, dependencies, devDependencies } = readPackageJson(file);
  const packages = Object.keys({ ...dependencies, ...devDependencies });
  return {
    ...parseOptions(`"${KEY}" in ${file}`, SETTINGS, settings, QueueConfigurationException),
    folder: dirname(file),
    dependsOnMikroOrm: packages.some((name) => name.startsWith('@mikro-orm/')),
  };
}

/** The "type" of the nearest package.json. */
export function packageTypeIn(folder: string): unknown {
  const file = nearestPackageJson(folder);
  return file === null ? undefined : readPackageJson(file)['type'];
}

function nearestPackageJson(folder: string): string | null {
  const file = join(folder, 'package.json');
  if (existsSync(file)) return file;
  return dirname(folder) === folder ? null : nearestPackageJson(dirname(folder));
}

/** A broken file stops a command only if it has settings for the CLI, which would otherwise use another server. */
function readPackageJson(file: string): Record<string, object | undefined> {
  let text = '';
  try {
    text = readFileSync(file, 'utf8');
    // trim() removes a byte order mark.
    return Object(JSON.parse(text.trim()));
  } catch (cause) {
    if (!text.includes(`"${KEY}"`)) return {};
    throw new QueueConfigurationException(`${file} is not valid JSON. Correct it and try again.`, { cause });
  }
}
