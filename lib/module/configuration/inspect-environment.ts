import { QueueConfigurationException } from '../../contract/index.js';
import { nearMiss } from '../../internal/near-miss.js';
import { RABBITMQ_OPTIONS, SQS_OPTIONS } from './broker-variables.js';
import { CONNECTION_OPTIONS } from './connection-options.js';
import { SQL_OPTIONS, sqlOptionsInUse } from './database-variables.js';
import type { Option } from './option.js';
import { REDIS_OPTIONS } from './redis-variables.js';
import { type Environment, intendedName, isPlatformVariable, Variables, variablesOf } from './variables.js';
import { WORKER_OPTIONS } from './worker-options.js';

const SERVER_OPTIONS = {
  sql: SQL_OPTIONS,
  redis: REDIS_OPTIONS,
  rabbitmq: RABBITMQ_OPTIONS,
  sqs: SQS_OPTIONS,
};

const optionsOf = (...tables: object[]): Option[] => tables.flatMap((table) => Object.values(table));

const GENERAL_OPTIONS = optionsOf(CONNECTION_OPTIONS, WORKER_OPTIONS);

export const VARIABLE_OPTIONS = [...GENERAL_OPTIONS, ...optionsOf(...Object.values(SERVER_OPTIONS))].filter(
  ({ variable }) => variable !== undefined,
);

/** Holds only the names of variables, because a value may be a secret. */
interface EnvironmentReport {
  /** The variables that are set and read. */
  readonly used: readonly string[];
  readonly warnings: readonly string[];
  /** The variables that look like ours, but were set by the platform. */
  readonly ignored: readonly string[];
}

/**
 * An unknown `QUEUE_` variable is never an error, because some platforms add their own. `DATABASE_URL` is listed as used
 * only if the caller knows that no MikroORM is registered.
 */
export function inspectEnvironment(
  environment: Environment,
  connections: readonly string[],
  hasMikroOrm = true,
): EnvironmentReport {
  const known = knownVariables(connections);
  const read = connections.flatMap((name) => {
    const variables = new Variables(environment, name);
    const options = [...GENERAL_OPTIONS, ...serverOptionsInUse(variables, hasMikroOrm)];
    return options.filter((option) => variables.has(option)).map((option) => variables.name(option));
  });
  const candidates = Object.keys(environment)
    .map(intendedName)
    .filter((name) => known.has(name) || name.startsWith('QUEUE_'))
    .sort();
  const ignored = candidates.filter((name) => isPlatformVariable(name, environment[name] ?? ''));
  const unknown = candidates.filter((name) => !known.has(name) && !ignored.includes(name));
  return {
    used: [...new Set(read)].sort(),
    warnings: unknown.flatMap((name) => typoWarning(name, known) ?? []),
    ignored,
  };
}

/** Returns the options that describe the server of a connection's backend. */
export function serverOptionsInUse(variables: Variables, hasMikroOrm: boolean): Option[] {
  const { backend } = CONNECTION_OPTIONS;
  const name = backend.parse(variables.text(backend) ?? '');
  if (name === 'sql') return sqlOptionsInUse(variables, hasMikroOrm);
  return name === 'redis' || name === 'rabbitmq' || name === 'sqs' ? optionsOf(SERVER_OPTIONS[name]) : [];
}

export function knownVariables(connections: readonly string[]): Set<string> {
  return new Set(
    VARIABLE_OPTIONS.flatMap((option) => [
      ...variablesOf(option),
      ...connections.flatMap((name) => variablesOf(option, name)),
    ]),
  );
}

function typoWarning(variable: string, known: ReadonlySet<string>): string | null {
  const meant = nearMiss(variable, known);
  // QUEUE_A_CONNECTION is only two characters away from QUEUE_CONNECTION, but it is not a typo.
  if (/^QUEUE_\w+_CONNECTION$/.test(variable) && (meant === null || meant === 'QUEUE_CONNECTION')) {
    return `${variable} is ignored, because QUEUE_CONNECTIONS does not list that connection. Add its name there.`;
  }
  return meant === null
    ? null
    : `The environment variable ${variable} is unknown and is ignored. Did you mean ${meant}?`;
}

/** Other misspelled variables get a warning. With this one, which should be one of `names`, secrets would stay readable. */
export function rejectMisspeltKeys(environment: Environment, names: readonly string[]): void {
  for (const found of Object.keys(environment).map(intendedName)) {
    // QUEUE_A_ENCRYPTION_KEYS is close to QUEUE_ENCRYPTION_KEYS, but belongs to another connection.
    if (/^QUEUE_(\w+_ENCRYPTION_KEYS|(\w+_)?ENCRYPTION_DECRYPT_ONLY)$/.test(found)) continue;
    const meant =
      nearMiss(found, names) ?? names.find((name) => found.startsWith(name.replace('ION_KEYS', '')));
    if (meant === undefined) continue;
    throw new QueueConfigurationException(
      `The environment variable ${found} is unknown, so nothing would be encrypted. Rename it to ${meant}. If it has another ` +
        `purpose, set ${meant}=false.`,
    );
  }
}

/** Finds a variable that is set and is probably a misspelling of `variable`. */
export function findMisspelling(variables: Variables, variable: string): string | undefined {
  const known = knownVariables([variables.connection]);
  return Object.keys(variables.environment).find(
    (name) => !known.has(name) && variables.textOf(name) !== undefined && nearMiss(name, known) === variable,
  );
}
