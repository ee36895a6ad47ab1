// Decides where the connections of a command come from: flags, then package.json, then environment variables.
import { existsSync, readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { parse } from 'dotenv';
import { QueueConfigurationException } from '../contract/index.js';
import { inspectEnvironment } from '../module/configuration/inspect-environment.js';
import type { Given } from '../module/configuration/option.js';
import { environmentNames } from '../module/environment-connections.js';
import type { NamedFile } from './config-file.js';
import { Connections } from './connections.js';
import type { COMMON_OPTIONS } from './options.js';
import { findProject, type Project } from './package-json.js';
import type { Terminal } from './terminal.js';
import { readUrlFlag } from './url-flag.js';

/** The environment and the working directory of a process. */
export interface Surroundings {
  /** An env file adds to it, so that a connections file and the AWS SDK see the variables too. */
  readonly env: Record<string, string | undefined>;
  readonly folder: string;
  readonly changeFolder?: (folder: string) => void;
}

export function configureConnections(
  flags: Given<typeof COMMON_OPTIONS> & { readonly connection?: string },
  { env, folder, changeFolder }: Surroundings,
  terminal: Terminal,
): Connections {
  const note = (line: string): void => terminal.note(line);
  const warn = (message: string): void => note(`warning: ${message}`);
  const project = findProject(folder);

  const envFile =
    fileOfFlag('env-file', flags.envFile, folder) ?? ifPresent(fileOfProject(project, 'envFile'));
  if (envFile !== undefined) loadEnvFile(envFile, env, warn);

  const isChosenByFlag = flags.url !== undefined || flags.config !== undefined;
  const config = isChosenByFlag
    ? fileOfFlag('config', flags.config, folder)
    : fileOfProject(project, 'config');
  const server = flags.url === undefined ? undefined : readUrlFlag(flags.url, env);
  if (server !== undefined && project?.config !== undefined)
    warn(
      `--url replaces ${project.config}, so its schema, prefix and other options do not apply. Leave out --url to use them.`,
    );

  // In a subfolder, the relative path of a SQLite file would name a second, empty database.
  const hasTypedPath = flags.config !== undefined || (server !== undefined && server.url === flags.url);
  if (!hasTypedPath && (project?.config || project?.envFile)) changeFolder?.(project.folder);

  return new Connections({
    environment: env,
    server,
    config,
    envFile: envFile?.name,
    connection: flags.connection,
    folder,
    dependsOnMikroOrm: project?.dependsOnMikroOrm ?? false,
    note,
    warn,
  });
}

function fileOfFlag(flag: string, name: string | undefined, folder: string): NamedFile | undefined {
  return name === undefined ? undefined : { name, path: resolve(folder, name), label: `--${flag}=${name}` };
}

function fileOfProject(project: Project | null, key: 'config' | 'envFile'): NamedFile | undefined {
  const name = project?.[key];
  if (project === null || name === undefined) return undefined;
  return { name, path: resolve(project.folder, name), label: `${name} (the "${key}" of package.json)` };
}

/** A container has the same package.json, but gets its variables from the platform. */
function ifPresent(envFile: NamedFile | undefined): NamedFile | undefined {
  return envFile !== undefined && existsSync(envFile.path) ? envFile : undefined;
}

/** It uses the parser of @nestjs/config, so that a command and the application get the same values. */
function loadEnvFile(file: NamedFile, env: Surroundings['env'], warn: (message: string) => void): void {
  let content: Buffer;
  try {
    content = readFileSync(file.path);
  } catch (cause) {
    const { code } = cause as NodeJS.ErrnoException;
    throw new QueueConfigurationException(`${file.label} could not be read (${code}). Check the path.`, {
      cause,
    });
  }
  if (content.includes(0)) {
    throw new QueueConfigurationException(
      `${file.label} is saved as UTF-16, or has lines that PowerShell appended in it. Save it as UTF-8.`,
    );
  }
  addVariables(env, parse(content), (name, problem) => warn(`${name} in ${file.name} ${problem}`));
}

/** A variable that is already set wins, as in Node. If it is one of the queue's, the command may reach another server. */
function addVariables(
  env: Surroundings['env'],
  variables: Readonly<Record<string, string>>,
  warn: (name: string, problem: string) => void,
): void {
  for (const [name, value] of Object.entries(variables)) env[name] ??= value;
  for (const name of inspectEnvironment(env, environmentNames(env), false).used) {
    const value = variables[name];
    if (value === undefined) continue;
    if (env[name] !== value)
      warn(name, 'is ignored, because your environment sets it to something else. Unset it there.');
    else if (/\$\{\w+\}/.test(value))
      warn(name, 'refers to another variable, which is not expanded. Write out its value.');
  }
}
