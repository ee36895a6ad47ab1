import * as v from 'valibot';
import { NAME_PATTERN, QueueConfigurationException } from '../../contract/index.js';
import { exitCodeHelp, helpColumns } from '../../internal/help-text.js';
import { finite, integer, knownOptions, must, parseOptions, positive } from '../../internal/options.js';
import { adviceFor } from '../../jobs/index.js';
import { DEFAULT_CONNECTION } from '../../queue/index.js';
import { HELP_FLAG, helpRow } from './flags.js';
import {
  checkOption,
  choiceOf,
  COUNT,
  type Given,
  listOf,
  matching,
  numeric,
  type Option,
  type OptionTable,
  readOption,
  SECONDS,
  SWITCH,
  TRUE_OR_FALSE,
} from './option.js';
import { type Environment, Variables } from './variables.js';

const SECONDS_OR_ZERO = numeric(finite('0 or a positive number of seconds', 0), 'seconds');

const NAME = NAME_PATTERN.source.slice(1, -1);

/** An entry of `--queue`, such as `mail`, `mail:10` or `ledger/payments:2`. */
export const QUEUE_ENTRY = new RegExp(`^(?:(${NAME})/)?(${NAME})(?::([1-9]\\d{0,8}))?$`);

/** The options of a worker. A flag, or the module's `worker` option, overrides the variable. */
export const WORKER_OPTIONS = {
  queues: {
    ...listOf(
      QUEUE_ENTRY,
      'queues as in mail, mail:10 or ledger/mail:10, with names of 1 to 80 letters, digits, "_" or "-"',
    ),
    flag: 'queue',
    variable: 'QUEUE_WORKER_QUEUES',
    inModule: true,
    takes: 'names',
    summary:
      'Comma-separated queues to process, highest priority first. "mail:10" sets the concurrency of a queue, and "ledger/mail" its connection.',
    defaultText: 'the queues of the registered jobs, which take turns',
  },
  connection: {
    ...matching(
      new RegExp(`^${NAME}(, *${NAME})*$`),
      'comma-separated names of 1 to 80 letters, digits, "_" or "-"',
    ),
    flag: 'connection',
    variable: 'QUEUE_CONNECTION_NAME',
    inModule: true,
    takes: 'names',
    summary: 'Comma-separated connections to process jobs from.',
    default: DEFAULT_CONNECTION,
  },
  concurrency: {
    ...COUNT,
    flag: 'concurrency',
    variable: 'QUEUE_CONCURRENCY',
    inModule: true,
    summary: 'How many jobs run at the same time on each connection.',
    default: 1,
    defaultText: '1, or the sum of the concurrencies of the queues',
  },
  concurrencyPerQueue: {
    ...COUNT,
    flag: 'concurrency-per-queue',
    variable: 'QUEUE_CONCURRENCY_PER_QUEUE',
    inModule: true,
    summary: 'Gives each queue this many slots of its own, so that no queue waits for another.',
    defaultText: 'the queues share their slots',
  },
  prefetch: {
    ...numeric(integer(0, 10_000)),
    flag: 'prefetch',
    variable: 'QUEUE_PREFETCH',
    inModule: true,
    summary:
      'How many jobs may be fetched beyond the free slots. If the worker crashes, each loses an attempt.',
    default: 0,
  },
  maxAttempts: {
    ...numeric(integer(0)),
    flag: 'max-attempts',
    variable: 'QUEUE_MAX_ATTEMPTS',
    inModule: true,
    summary: 'Max attempts for jobs that do not set their own. 0 and 1 both mean no retries.',
    default: 0,
  },
  pollTimeoutSeconds: {
    ...SECONDS,
    flag: 'poll-timeout',
    variable: 'QUEUE_POLL_TIMEOUT',
    inModule: true,
    summary: 'How many seconds one poll waits for a job.',
    default: 5,
  },
  shutdownTimeoutSeconds: {
    ...SECONDS_OR_ZERO,
    flag: 'shutdown-timeout',
    inModule: true,
    summary: 'How many seconds a shutdown waits for running jobs before it requeues them.',
    default: 25,
  },
  maxConnectionFailures: {
    ...COUNT,
    flag: 'max-connection-failures',
    inModule: true,
    summary: 'Stop after this many consecutive connection failures.',
    default: Infinity,
  },
  maxJobs: {
    ...COUNT,
    flag: 'max-jobs',
    summary: 'Stop after this many jobs of one connection.',
    default: Infinity,
  },
  maxTimeSeconds: {
    ...SECONDS,
    flag: 'max-time',
    summary: 'Stop after this many seconds.',
    default: Infinity,
  },
  maxMemoryMb: {
    ...numeric(positive('megabytes'), 'megabytes'),
    flag: 'max-memory',
    summary: 'Stop when resident memory exceeds this many megabytes.',
    default: Infinity,
  },
  once: { ...SWITCH, flag: 'once', summary: 'Process at most one job, then stop.' },
  stopWhenEmpty: {
    ...SWITCH,
    flag: 'stop-when-empty',
    summary: 'Stop once the worker runs no job and none could start. Delayed jobs do not count.',
  },
  renewLeases: {
    ...TRUE_OR_FALSE,
    flag: 'no-renew',
    variable: 'QUEUE_RENEW_LEASES',
    inModule: true,
    summary:
      'Pass the flag, or set the option to false, to turn off lease renewal. A job that outlasts its lease can then run twice.',
    default: true,
    defaultText: 'leases are renewed',
  },
  timeoutGraceSeconds: {
    ...SECONDS_OR_ZERO,
    variable: 'QUEUE_TIMEOUT_GRACE',
    inModule: true,
    summary: 'How many seconds a timed-out handler has to return before the worker abandons it.',
    default: 5,
  },
  crashAllowance: {
    ...numeric(
      must(
        'an integer of 0 or more, or Infinity',
        v.custom<number>((value) => value === Infinity || v.is(integer(0), value)),
      ),
    ),
    variable: 'QUEUE_CRASH_ALLOWANCE',
    inModule: true,
    summary: 'Extra attempts for a job whose worker crashes. Accepts Infinity.',
    default: 3,
  },
  schemaGraceSeconds: {
    ...SECONDS_OR_ZERO,
    variable: 'QUEUE_SCHEMA_GRACE',
    inModule: true,
    summary: 'How many seconds a job that the deployed version cannot rebuild waits for a deploy.',
    default: 600,
  },
  nestSchedules: {
    ...choiceOf({ run: [], skip: [] }),
    flag: 'nest-schedules',
    variable: 'QUEUE_NEST_SCHEDULES',
    takes: 'mode',
    summary: 'Whether to "run" or to "skip" the @Cron, @Interval and @Timeout methods of @nestjs/schedule.',
    defaultText: 'a worker that finds any does not start',
  },
  name: {
    ...matching(/^[\x20-\x7e]{1,100}$/, '1 to 100 printable ASCII characters'),
    flag: 'worker-name',
    inModule: true,
    takes: 'name',
    summary: "The worker's name in logs and events.",
    defaultText: 'the hostname and process id',
  },
  healthPort: {
    ...numeric(integer(0, 65_535), 'port'),
    flag: 'health-port',
    summary: 'Serve /live and /ready on this port.',
  },
} satisfies OptionTable;

export type GivenWorkerOptions = Given<typeof WORKER_OPTIONS>;

export function readWorkerEnvironment(
  environment: Environment,
  except: readonly (keyof GivenWorkerOptions)[] = [],
): GivenWorkerOptions {
  const given = { ...new Variables(environment).readAll(WORKER_OPTIONS) };
  for (const key of except) delete given[key];
  return given;
}

const IN_APP_OPTIONS: ReadonlyMap<string, Option> = new Map(
  Object.entries(WORKER_OPTIONS).filter(([, option]: [string, Option]) => option.inModule),
);

/** Validates the options of a worker inside the application. `path` begins an error message. */
export function checkWorkerOptions(path: string, options: unknown): GivenWorkerOptions {
  const names = knownOptions([...IN_APP_OPTIONS.keys()], { adviceFor });
  const values = parseOptions(path, names, options, QueueConfigurationException);
  const given: Record<string, unknown> = {};
  for (const [key, option] of IN_APP_OPTIONS) {
    const value: unknown = Reflect.get(values, key);
    // `ConfigService` returns the text of a variable.
    if (typeof value === 'string') given[key] = readOption(option, `${path}.${key}`, value);
    else if (value !== undefined) given[key] = checkOption(option, `${path}.${key}`, value);
  }
  return given;
}

export function workerHelp(): string {
  const options = Object.values<Option>(WORKER_OPTIONS);
  return [
    'Starts a queue worker. Flags override environment variables.',
    helpColumns([...options.filter(({ flag }) => flag !== undefined).map(helpRow), HELP_FLAG]),
    'Environment variables that have no flag:',
    helpColumns(options.filter(({ flag }) => flag === undefined).map(helpRow)),
    exitCodeHelp(
      'Graceful shutdown, or a limit was reached.',
      'Forced shutdown, an unhandled rejection, or the application failed.',
    ),
  ].join('\n\n');
}
