import { MEMORY_CAPABILITIES } from '../../lib/backends/memory/memory-backend.js';
import { rabbitMqCapabilities } from '../../lib/backends/rabbitmq/rabbitmq.backend.js';
import { rabbitMqSettings } from '../../lib/backends/rabbitmq/rabbitmq.options.js';
import { REDIS_CAPABILITIES } from '../../lib/backends/redis/redis.backend.js';
import { SQL_CAPABILITIES } from '../../lib/backends/sql/sql.backend.js';
import { SQS_CAPABILITIES } from '../../lib/backends/sqs/sqs.backend.js';
import type { Capabilities } from '../../lib/contract/index.js';

const BACKENDS = {
  Memory: MEMORY_CAPABILITIES,
  SQL: SQL_CAPABILITIES,
  Redis: REDIS_CAPABILITIES,
  RabbitMQ: rabbitMqCapabilities(rabbitMqSettings({})),
  SQS: SQS_CAPABILITIES,
};

const RABBITMQ_QUORUM = rabbitMqCapabilities(rabbitMqSettings({ queueType: 'quorum' }));

/** The rows of the table, in order. The type makes sure that no capability is missing. */
const MEANINGS: { readonly [Name in keyof Capabilities]: string } = {
  durable: 'Jobs survive a restart',
  delivers: 'Workers run the jobs',
  transactionalPush: 'Push inside a database transaction',
  unique: 'Unique keys without a state store',
  priorityLevels: 'Priorities',
  maxPushDelaySeconds: 'Longest push delay',
  maxReleaseDelaySeconds: 'Longest retry or deferral delay',
  delayGranularitySeconds: 'Delays are rounded up to',
  failedJobs: 'Failed jobs can be listed and retried',
  pause: 'Pause a queue',
  clear: 'Clear a queue',
  browse: 'Inspect, promote and remove jobs',
  listQueues: 'List the queues',
  exactCounts: 'Exact job counts',
  extend: 'Renewable leases',
  fencedSettlement: 'A worker that lost a job cannot ack or fail it',
  countsCrashes: 'A crash counts as an attempt',
  freeDeferral: 'Deferring or requeueing uses no attempt',
  keepsOrder: 'FIFO within a priority',
  keepsPlace: 'A requeued job keeps its position',
  atomicFollowUps: 'A chain’s next job is stored atomically with the ack',
  atomicPushMany: '`pushMany()` is atomic',
  pushDelivery: 'The server pushes jobs to workers',
  stateStore: 'Can hold a state store',
  groups: 'Groups, and limits without a state store',
};

const PLAIN_WORDS: Readonly<Record<string, string>> = { full: 'yes', levels: '10 levels', none: 'no' };

function duration(seconds: number): string {
  if (seconds === Infinity) return 'unlimited';
  const units = { days: 86_400, hours: 3_600, minutes: 60, s: 1 };
  const [unit, length] = Object.entries(units).find(([, least]) => seconds >= least) ?? ['ms', 0.001];
  return `${Math.floor(seconds / length)} ${unit}`;
}

function cell(value: Capabilities[keyof Capabilities]): string {
  if (typeof value === 'boolean' || value === undefined) return value ? 'yes' : 'no';
  return typeof value === 'number' ? duration(value) : (PLAIN_WORDS[value] ?? value);
}

function table(header: readonly string[], rows: readonly (readonly string[])[]): string {
  const line = (cells: readonly string[]): string => `| ${cells.join(' | ')} |`;
  return [line(header), line(header.map(() => '---')), ...rows.map(line)].join('\n');
}

/** Every capability of every backend that stores jobs. Quorum queues are mentioned where they differ. */
export function capabilitiesTable(): string {
  const rows = (Object.keys(MEANINGS) as (keyof Capabilities)[]).map((name) => [
    `${MEANINGS[name]} (\`${name}\`)`,
    ...Object.values(BACKENDS).map((backend) =>
      backend === BACKENDS.RabbitMQ && backend[name] !== RABBITMQ_QUORUM[name]
        ? `${cell(backend[name])} (quorum: ${cell(RABBITMQ_QUORUM[name])})`
        : cell(backend[name]),
    ),
  ]);
  return table(['Capability', ...Object.keys(BACKENDS)], rows);
}
