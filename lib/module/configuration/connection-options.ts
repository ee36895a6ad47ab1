import * as v from 'valibot';
import { ENCRYPTION_KEYS, FEATURE_OPTIONS, LIMITS, NAME_PATTERN } from '../../contract/index.js';
import { must, type Schema } from '../../internal/options.js';
import { choiceOf, COUNT, listOf, matching, type OptionTable, SECONDS, TRUE_OR_FALSE } from './option.js';

/** The SQL databases, each with its other usual names. */
export const DATABASE_SPELLINGS = {
  sqlite: ['sqlite3', 'better-sqlite', 'better-sqlite3'],
  postgresql: ['postgres', 'pg', 'pgsql'],
  mariadb: [],
  mysql: ['mysql2'],
};

/** The variables that apply to every backend. */
export const CONNECTION_OPTIONS = {
  connections: {
    ...listOf(NAME_PATTERN, 'connection names of 1 to 80 letters, digits, "_" or "-"'),
    variable: 'QUEUE_CONNECTIONS',
    summary: 'Comma-separated connection names, including `default`.',
    defaultText: 'default',
  },
  backend: {
    ...choiceOf({
      sync: [],
      memory: ['in-memory'],
      sql: ['database', 'db', ...Object.entries(DATABASE_SPELLINGS).flat(2)],
      redis: ['ioredis', 'valkey'],
      rabbitmq: ['rabbit', 'rabbit-mq', 'amqp'],
      sqs: ['aws-sqs'],
    }),
    variable: 'QUEUE_<NAME>_CONNECTION',
    summary:
      'The backend: `sync`, `memory`, `sql`, `redis`, `rabbitmq` or `sqs`. A database such as `postgres` means ' +
      '`sql` with that `DB_DRIVER`.',
    defaultText: 'required',
  },
  leaseSeconds: {
    ...SECONDS,
    variable: 'QUEUE_<NAME>_LEASE_SECONDS',
    alias: 'QUEUE_<NAME>_VISIBILITY_TIMEOUT_SECONDS',
    summary:
      'The lease duration. The jobs of a crashed worker are redelivered when it expires. `QUEUE_VISIBILITY_TIMEOUT_SECONDS` is an alias.',
    defaultText: '90',
  },
  prefix: {
    ...matching(/^[A-Za-z_]\w{0,31}$/, '1 to 32 letters, digits or "_", and must not start with a digit'),
    variable: 'QUEUE_<NAME>_PREFIX',
    summary:
      'Prefix for tables, keys and queues, up to 32 characters. Use one per application and environment.',
    defaultText: 'depends on the backend',
  },
  stateStore: {
    ...TRUE_OR_FALSE,
    schema: FEATURE_OPTIONS.stateStore.wrapped,
    variable: 'QUEUE_<NAME>_STATE_STORE',
    summary:
      "Where job status, schedules, batches and debounced jobs are kept: `true` for the connection's own server, or the name of another connection.",
    defaultText: 'false, or true with monitoring',
  },
  outbox: {
    schema: FEATURE_OPTIONS.outbox.wrapped,
    variable: 'QUEUE_<NAME>_OUTBOX',
    summary: 'The name of a SQL connection that holds jobs pushed in a transaction or with a long delay.',
    defaultText: 'none',
  },
  storedName: {
    schema: FEATURE_OPTIONS.storedName.wrapped,
    variable: 'QUEUE_<NAME>_STORED_NAME',
    summary:
      'Identifies the connection in the state store and the outbox. All applications that use the same queues need the same one.',
    defaultText: "the connection's name",
  },
  inbox: {
    ...TRUE_OR_FALSE,
    variable: 'QUEUE_<NAME>_INBOX',
    summary:
      'Turn the rows that other programs insert into the inbox table into jobs. It needs a SQL connection.',
    defaultText: 'false',
  },
  track: {
    parse: (text: string) => (text.toLowerCase() === 'args' ? { args: true } : TRUE_OR_FALSE.parse(text)),
    schema: must('true, false or args', v.union([v.boolean(), v.object({ args: v.boolean() })])),
    variable: 'QUEUE_<NAME>_TRACK',
    summary:
      '`true` tracks every job of the connection, and `args` also keeps its arguments. It needs a state store.',
    defaultText: 'false',
  },
  monitoring: {
    ...TRUE_OR_FALSE,
    variable: 'QUEUE_<NAME>_MONITORING',
    summary: 'Record the workers and a week of metrics. RabbitMQ and SQS must name a state store.',
    defaultText: 'false',
  },
  appVersion: {
    schema: FEATURE_OPTIONS.appVersion.wrapped,
    variable: 'QUEUE_<NAME>_APP_VERSION',
    summary: 'The version of your application that the list of workers shows.',
    defaultText: 'the version in package.json',
  },
  historyMaxAgeSeconds: {
    ...SECONDS,
    variable: 'QUEUE_<NAME>_HISTORY_MAX_AGE_SECONDS',
    summary: 'How many seconds the status of a finished job is kept.',
    defaultText: '86400',
  },
  historyMaxCount: {
    ...COUNT,
    variable: 'QUEUE_<NAME>_HISTORY_MAX_COUNT',
    summary: 'How many finished jobs are kept for each queue and final state.',
    defaultText: 'no limit on SQL, and 100000 on Redis',
  },
  uniqueKeyExpirySeconds: {
    ...SECONDS,
    variable: 'QUEUE_<NAME>_UNIQUE_KEY_EXPIRY_SECONDS',
    summary: 'After how many seconds a ready job on RabbitMQ or SQS loses its unique key.',
    defaultText: '86400',
  },
  encryptionKeys: {
    parse: (text: string) => (text.trim().toLowerCase() === 'false' ? false : text.split(',')),
    schema: v.lazy((input) => (input === false ? v.literal(false) : ENCRYPTION_KEYS)) as Schema<
      readonly string[] | false
    >,
    variable: 'QUEUE_<NAME>_ENCRYPTION_KEYS',
    summary:
      'Comma-separated keys that encrypt sensitive values. The first encrypts, and all decrypt. `false` turns encryption off.',
    defaultText: "the default connection's, or false",
  },
  decryptOnly: {
    ...TRUE_OR_FALSE,
    variable: 'QUEUE_<NAME>_ENCRYPTION_DECRYPT_ONLY',
    summary:
      'Decrypt what is stored, but encrypt nothing new. A connection that inherits the keys inherits this too.',
    defaultText: 'false',
  },
  limits: {
    parse: parseJson,
    schema: LIMITS,
    variable: 'QUEUE_<NAME>_LIMITS',
    summary: 'Concurrency limits, rates and budgets by queue, as JSON, such as `{"mail":{"concurrency":5}}`.',
  },
} satisfies OptionTable;

/** The variables that each set the feature option of the same name. */
export const FEATURE_VARIABLES = Object.fromEntries(
  Object.entries(CONNECTION_OPTIONS).filter(([name]) => name in FEATURE_OPTIONS),
) as Pick<typeof CONNECTION_OPTIONS, keyof typeof CONNECTION_OPTIONS & keyof typeof FEATURE_OPTIONS>;

function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return text;
  }
}
