import { resolve } from 'node:path';
import type { ModulesContainer } from '@nestjs/core';
import { memory } from '../backends/memory/memory.js';
import { sync } from '../backends/sync/sync.js';
import {
  type BackendFactory,
  type FeatureOptions,
  FROM_ENVIRONMENT,
  NO_INBOX,
  QueueConfigurationException,
  QueueException,
} from '../contract/index.js';
import { DEFAULT_CONNECTION } from '../queue/index.js';
import { RABBITMQ_OPTIONS, SQS_LEASE, SQS_OPTIONS } from './configuration/broker-variables.js';
import { CONNECTION_OPTIONS, FEATURE_VARIABLES } from './configuration/connection-options.js';
import {
  readDatabase,
  readWithUrl,
  selectingVariables,
  SQL_OPTIONS,
} from './configuration/database-variables.js';
import { nodeEnvFiles, peekAtDotEnv } from './configuration/env-file.js';
import {
  findMisspelling,
  rejectMisspeltKeys,
  inspectEnvironment,
  knownVariables,
  serverOptionsInUse,
  VARIABLE_OPTIONS,
} from './configuration/inspect-environment.js';
import { type Option, readOption } from './configuration/option.js';
import { readRedis, REDIS_OPTIONS } from './configuration/redis-variables.js';
import {
  type Environment,
  isPlatformVariable,
  variableOf,
  Variables,
  variableWord,
} from './configuration/variables.js';
import type { ConnectionFactories } from './connections.js';

/** The server that the CLI's `--url` names. */
export interface GivenServer {
  readonly backend: 'sql' | 'redis' | 'rabbitmq';
  readonly url: string;
}

/** The program that reads the environment: an application or the CLI. */
export interface EnvironmentReader {
  readonly isCli: boolean;
  readonly hasMikroOrm: boolean;
  /** The working directory, where an unread `.env` file may be. */
  readonly folder: string;
  /** The value of the CLI's own `--env-file`. */
  readonly envFile?: string | undefined;
}

type Warn = (message: string) => void;

/** Returns the factories of an application at boot. `names` are the connections that `forRoot()` saw when it was called. */
export function applicationFactories(
  names: readonly string[],
  modules: ModulesContainer,
): ConnectionFactories {
  const factories = environmentFactories(process.env, applicationReader(modules));
  if (Object.keys(factories).every((name) => names.includes(name))) return factories;
  throw new QueueConfigurationException(
    'QUEUE_CONNECTIONS was set after KinetisQueueModule.forRoot() was called. Import ConfigModule.forRoot() before it, ' +
      'or start Node with --env-file=.env.',
  );
}

/** Describes an application. MikroORM is recognized by its provider tokens, because it may not be installed. */
export function applicationReader(modules: ModulesContainer): EnvironmentReader {
  const hasMikroOrm = [...modules.values()].some(({ providers }) =>
    [...providers.keys()].some(isMikroOrmToken),
  );
  return { isCli: false, hasMikroOrm, folder: process.cwd() };
}

/** The token is the MikroORM class, whose name a bundler may change, or a string for a named context. */
function isMikroOrmToken(token: unknown): boolean {
  if (typeof token === 'string') return token.endsWith('_MikroORM');
  return typeof token === 'function' && 'init' in token && 'getMetadata' in (token.prototype ?? {});
}

/** These words begin the variables of a backend or of the platform. */
const RESERVED_WORDS = ['RABBITMQ', 'SQS', 'REDIS', 'SQL', 'PORT', 'SERVICE', 'DEFAULT'];

/**
 * Returns the connection names without throwing, because an error during an import is hard to catch. Invalid names are
 * reported at boot, by `environmentFactories()`.
 */
export function environmentNames(environment: Environment): readonly string[] {
  try {
    return readConnectionNames(environment);
  } catch (error) {
    if (error instanceof QueueException) return [DEFAULT_CONNECTION];
    throw error;
  }
}

function readConnectionNames(environment: Environment): readonly string[] {
  const variables = new Variables(environment);
  const names = variables.read(CONNECTION_OPTIONS.connections) ?? [DEFAULT_CONNECTION];
  const error = (problem: string): Error => variables.error(CONNECTION_OPTIONS.connections, problem);
  if (!names.includes(DEFAULT_CONNECTION))
    throw error(`must include "default", but lists only ${names.join(', ')}.`);
  for (const name of names.filter((each) => each !== DEFAULT_CONNECTION)) {
    const word = variableWord(name);
    if (RESERVED_WORDS.includes(word) || hasClashingVariable(name)) {
      throw error(
        `lists "${name}", which is reserved: QUEUE_${word}_… already has a meaning. Choose another name.`,
      );
    }
    const twin = names.find((other) => other !== name && variableWord(other) === word);
    if (twin !== undefined) {
      throw error(
        `lists "${name}" and "${twin}", which would both read QUEUE_${word}_CONNECTION. Rename one of them.`,
      );
    }
  }
  return names;
}

function hasClashingVariable(connection: string): boolean {
  const taken = knownVariables([]);
  return VARIABLE_OPTIONS.filter(({ variable }) => variable?.includes('<NAME>'))
    .map((option) => variableOf(option, connection))
    .some((variable) => taken.has(variable) || isPlatformVariable(variable, ''));
}

/** Returns a factory for each connection. A connection's variables are read and validated when its factory is called. */
export function environmentFactories(
  environment: Environment,
  reader: EnvironmentReader,
): ConnectionFactories {
  return Object.fromEntries(
    readConnectionNames(environment).map((name) => [
      name,
      environmentFactory(new Variables(environment, name), reader),
    ]),
  );
}

/** `server` replaces the variables that name the backend and its server. The others, such as the prefix, still apply. */
export function environmentFactory(
  variables: Variables,
  reader: EnvironmentReader,
  server?: GivenServer,
): BackendFactory {
  const prefix = variables.name(CONNECTION_OPTIONS.backend).replace(/CONNECTION$/, '');
  return async (context) => {
    try {
      const settings = readConnection(variables, reader, (message) => context.warn(message), server);
      const backend = await (await loadBackend(settings))(context);
      FROM_ENVIRONMENT.set(backend, { prefix, isCli: reader.isCli });
      return backend;
    } catch (error) {
      const advice =
        error instanceof QueueConfigurationException ? dotEnvAdvice(variables.environment, reader) : '';
      throw advice === '' ? error : new QueueConfigurationException(`${(error as Error).message}${advice}`);
    }
  };
}

/** A server's backend is imported only when it is used, so that the module does not need its client library. */
async function loadBackend({ backend, options }: ReturnType<typeof readConnection>): Promise<BackendFactory> {
  switch (backend) {
    case 'sync':
      return sync();
    case 'memory':
      return memory(options);
    case 'sql':
      return (await import('../backends/sql/sql.js')).sql(options);
    case 'redis':
      return (await import('../backends/redis/redis.js')).redis(options);
    case 'rabbitmq':
      return (await import('../backends/rabbitmq/rabbitmq.js')).rabbitmq(options);
    case 'sqs':
      return (await import('../backends/sqs/sqs.js')).sqs(options);
  }
}

export function readConnection(
  variables: Variables,
  reader: EnvironmentReader,
  warn: Warn,
  server?: GivenServer,
) {
  const backend = server?.backend ?? variables.read(CONNECTION_OPTIONS.backend);
  if (backend === undefined) throw missingBackend(variables, reader);
  const leaseSeconds = readInherited(
    variables,
    backend === 'sqs' ? SQS_LEASE : CONNECTION_OPTIONS.leaseSeconds,
  );
  const prefix = readInherited(variables, CONNECTION_OPTIONS.prefix);
  const queuePrefix = prefix === undefined ? {} : { queuePrefix: prefix };
  const features = { ...readFeatures(variables), ...readEncryption(variables, reader.isCli) };
  const inbox = variables.readAll({ inbox: CONNECTION_OPTIONS.inbox });
  // With `--url`, the variable may describe another server.
  if (inbox.inbox && backend !== 'sql' && server === undefined)
    throw variables.error(CONNECTION_OPTIONS.inbox, `is true, but the backend is ${backend}. ${NO_INBOX}`);
  const common = { ...features, ...(leaseSeconds !== undefined && { leaseSeconds }) };
  // The connection's own URL keeps the variables that complete it, such as REDIS_DB.
  const ownUrl = variables.text(backend === 'sql' ? SQL_OPTIONS.url : REDIS_OPTIONS.url);
  const url = server && server.url !== ownUrl ? { url: server.url } : undefined;
  if (backend !== 'sql' && !url) warnOfDefaultServer(variables, reader, warn);
  switch (backend) {
    case 'sync':
    case 'memory':
      return { backend, options: common };
    case 'sql': {
      const database = url
        ? readWithUrl(variables, url.url, warn)
        : readDatabase(variables, reader.hasMikroOrm, warn);
      const hasDatabase = 'url' in database || 'connection' in database || reader.hasMikroOrm;
      if (!hasDatabase) reportMissingDatabase(variables, reader, warn);
      return {
        backend,
        options: { ...common, ...database, ...inbox, ...(prefix !== undefined && { tablePrefix: prefix }) },
      };
    }
    case 'redis':
      return {
        backend,
        options: { ...common, ...readRedis(variables, url), ...(prefix !== undefined && { prefix }) },
      };
    case 'rabbitmq': {
      const broker = variables.readAll(RABBITMQ_OPTIONS, RABBITMQ_OPTIONS.url);
      // There is no lease, because a delivery lasts as long as its channel.
      return { backend, options: { ...features, ...queuePrefix, ...broker, ...url } };
    }
    case 'sqs': {
      const broker = variables.readAll(SQS_OPTIONS, SQS_OPTIONS.endpoint);
      return { backend, options: { ...common, ...queuePrefix, ...broker } };
    }
  }
}

/** Only the history limits are inherited. A store that suits one connection may be impossible for another. */
function readFeatures(variables: Variables): FeatureOptions {
  const maxAgeSeconds = readInherited(variables, CONNECTION_OPTIONS.historyMaxAgeSeconds);
  const maxCount = readInherited(variables, CONNECTION_OPTIONS.historyMaxCount);
  const history = {
    ...(maxAgeSeconds !== undefined && { maxAgeSeconds }),
    ...(maxCount !== undefined && { maxCount }),
  };
  return { ...variables.readAll(FEATURE_VARIABLES), ...(Object.keys(history).length > 0 && { history }) };
}

/** A named connection inherits the keys. An empty variable is an error, because a missing secret often expands to nothing. */
function readEncryption(variables: Variables, isCli: boolean): FeatureOptions {
  const { environment, connection } = variables;
  const option = CONNECTION_OPTIONS.encryptionKeys;
  const names = [variableOf(option, connection), variableOf(option)];
  const name = names.find((each) => variables.rawTextOf(each) !== undefined);
  // A connection with its own keys keeps encrypting when the default one stops.
  const decryptOnly =
    name === variableOf(option)
      ? readInherited(variables, CONNECTION_OPTIONS.decryptOnly)
      : variables.read(CONNECTION_OPTIONS.decryptOnly);
  // The CLI stores no sensitive argument, so it accepts a similar variable, which the application may read in its code.
  if (name === undefined && !isCli) {
    rejectMisspeltKeys(environment, names);
    if (decryptOnly)
      throw variables.error(
        CONNECTION_OPTIONS.decryptOnly,
        `is true, but ${names[0]} is not set. Set the keys, or remove this variable if no stored job needs them.`,
      );
  }
  const keys = name !== undefined && readOption(option, name, variables.rawTextOf(name) ?? '');
  return keys === false ? {} : { encryption: { keys, ...(decryptOnly && { decryptOnly }) } };
}

/** Reads a variable that a named connection inherits from the default one, unless it has its own. */
function readInherited<Value>(variables: Variables, option: Option<Value>): Value | undefined {
  return variables.read(option) ?? new Variables(variables.environment).read(option);
}

function missingBackend(variables: Variables, { isCli }: EnvironmentReader): Error {
  const variable = variables.name(CONNECTION_OPTIONS.backend);
  const misspelled = findMisspelling(variables, variable);
  const alternative = isCli
    ? 'pass --url or --config. To need no flag, name your connections file in package.json (see docs/reference/commands.md#connections)'
    : 'pass "connections" to KinetisQueueModule.forRoot()';
  return new QueueConfigurationException(
    `The connection "${variables.connection}" has no backend. Set ${variable} to sync, memory, sql, redis, rabbitmq or ` +
      `sqs, or ${alternative}.` +
      (misspelled === undefined ? '' : ` ${misspelled} is set. Did you mean ${variable}?`),
  );
}

/** A command may not need this connection, and fails on its first use. So the CLI warns, unless an unread `.env` file shows the mistake. */
function reportMissingDatabase(variables: Variables, reader: EnvironmentReader, warn: Warn): void {
  const selecting = selectingVariables(variables);
  const alternative = reader.isCli
    ? "pass --url or --config. The CLI cannot use the application's own database connection"
    : 'register MikroORM';
  const message = `The connection "${variables.connection}" has no database. Set one of ${selecting.join(', ')}, or ${alternative}.`;
  if (!reader.isCli || dotEnvAdvice(variables.environment, reader, selecting) !== '') {
    throw new QueueConfigurationException(message);
  }
  warn(message);
}

/** Without any server variable a backend uses its default server, which is a mistake if `.env` names another one. */
function warnOfDefaultServer(variables: Variables, reader: EnvironmentReader, warn: Warn): void {
  const options = serverOptionsInUse(variables, reader.hasMikroOrm);
  if (options.length === 0 || options.some((option) => variables.has(option))) return;
  const advice = dotEnvAdvice(
    variables.environment,
    reader,
    options.map((option) => variables.name(option)),
  );
  if (advice !== '') warn(`The connection "${variables.connection}" uses the default server.${advice}`);
}

/**
 * Returns sentences for the end of a message if a `.env` file has queue variables that nothing loaded, or else an empty
 * string. `among` limits the variables that count.
 */
export function dotEnvAdvice(
  environment: Environment,
  { folder, envFile, isCli, hasMikroOrm }: EnvironmentReader,
  among?: readonly string[],
): string {
  const loaded = { ...peekAtDotEnv(folder), ...environment };
  const given = new Variables(environment);
  const unread = inspectEnvironment(loaded, environmentNames(loaded), hasMikroOrm).used.filter(
    (name) => given.rawTextOf(name) === undefined && (among?.includes(name) ?? true),
  );
  if (unread.length === 0) return '';
  const files = envFile === undefined ? nodeEnvFiles() : [envFile];
  // Another file was chosen on purpose, and `.env` may belong to production.
  if (files.length > 0 && !files.some((file) => resolve(folder, file) === resolve(folder, '.env')))
    return ` Check whether ${files.join(' or ')} should set ${unread.join(', ')}.`;
  const fix = isCli
    ? 'add --env-file=.env to the command.'
    : 'start Node with --env-file=.env, or import ConfigModule.forRoot() before KinetisQueueModule.forRoot(). ' +
      'Both need the file to be saved as UTF-8.';
  return ` The .env file sets ${unread.join(', ')}, but it was not loaded. If it belongs to this environment, ${fix}`;
}
