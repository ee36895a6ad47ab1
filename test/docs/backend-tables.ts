import { MEMORY_CAPABILITIES } from '../../lib/backends/memory/index.js';
import { rabbitMqCapabilities } from '../../lib/backends/rabbitmq/rabbitmq.capabilities.js';
import { rabbitMqSettings } from '../../lib/backends/rabbitmq/rabbitmq.options.js';
import { REDIS_CAPABILITIES } from '../../lib/backends/redis/redis.capabilities.js';
import { SQL_CAPABILITIES } from '../../lib/backends/sql/sql.capabilities.js';
import { SQS_CAPABILITIES } from '../../lib/backends/sqs/sqs.capabilities.js';
import { SYNC_CAPABILITIES } from '../../lib/backends/sync/index.js';
import type { Capabilities } from '../../lib/contract/index.js';

interface Backend {
  readonly name: string;
  readonly capabilities: Capabilities;
}

const backends: readonly Backend[] = [
  {
    name: 'sync',
    capabilities: SYNC_CAPABILITIES,
  },
  {
    name: 'memory',
    capabilities: MEMORY_CAPABILITIES,
  },
  {
    name: 'sql',
    capabilities: SQL_CAPABILITIES,
  },
  {
    name: 'redis',
    capabilities: REDIS_CAPABILITIES,
  },
  {
    name: 'rabbitmq',
    capabilities: rabbitMqCapabilities(rabbitMqSettings({})),
  },
  {
    name: 'rabbitmq, quorum',
    capabilities: rabbitMqCapabilities(rabbitMqSettings({ queueType: 'quorum' })),
  },
  {
    name: 'sqs',
    capabilities: SQS_CAPABILITIES,
  },
];

/** A row a capability, in the order of the page. The type sees to it that none is forgotten. */
const meanings: { readonly [Name in keyof Capabilities]: string } = {
  durable: 'accepted jobs outlive the process',
  delivers: 'hands jobs to workers; without it a push runs the job itself',
  fencedSettlement: 'a settlement by a delivery that has ended is told apart and changes nothing',
  priorityLevels:
    'orders jobs by priority: every value of −100…100 (full), a few levels (−100, 0 and 100 are apart), or none',
  unique: 'refuses a duplicate of a job that holds its unique key',
  maxPushDelaySeconds: 'longest delay of a push',
  maxReleaseDelaySeconds: 'longest delay of a retry or deferral',
  delayGranularitySeconds: 'smallest step of a delay; delays are rounded up to it',
  exactCounts: 'counts are known and exact when they are read, not estimates',
  clear: 'can be cleared',
  failedJobs:
    'keeps failed jobs (yes), or keeps them where they can only be read queue by queue, oldest first (scan); ' +
    'where it does not, a failed job is gone',
  browse: 'its jobs can be looked at one by one',
  extend: 'a reservation is a lease that can be extended',
  pause: 'a queue can be paused for all workers',
  transactionalPush: 'a push can be part of a transaction of the application',
  listQueues: 'can name its queues',
  countsCrashes: 'attempts beyond a cap are deaths of workers, so that crash loops can be stopped',
  freeDeferral: 'a job can be given back without spending an attempt; without it every delivery is one',
  keepsOrder: 'jobs of one priority come oldest first; without it only roughly so',
  keepsPlace: 'a job released at once comes before every job not yet delivered',
  atomicFollowUps:
    'the next job of a chain is stored in the step that acknowledges this one; else before it, and may then run twice',
  atomicPushMany: '`pushMany` stores all or none; same-queue: the jobs of each queue by themselves',
  pushDelivery: 'its server sends jobs to a worker that watches one queue, instead of being asked',
};

function cell(name: keyof Capabilities, { capabilities }: Backend): string {
  const value = capabilities[name];
  // Nothing can be asked of reservations and waiting jobs where there are none.
  if (!capabilities.delivers && name !== 'delivers' && name !== 'durable') return '–';
  if (typeof value === 'boolean') return value ? 'yes' : 'no';
  if (typeof value === 'number') return value === Infinity ? 'any' : `${value} s`;
  return value;
}

function table(header: readonly string[], rows: readonly (readonly string[])[]): string {
  const line = (cells: readonly string[]): string => `| ${cells.join(' | ')} |`;
  return [line(header), line(header.map(() => '---')), ...rows.map(line)].join('\n');
}

/** Every capability that the backends declare. */
export function capabilitiesTable(): string {
  const names = Object.keys(meanings) as (keyof Capabilities)[];
  const rows = names.map((name) => [
    `\`${name}\``,
    meanings[name],
    ...backends.map((backend) => cell(name, backend)),
  ]);
  return table(['Capability', 'Meaning', ...backends.map(({ name }) => name)], rows);
}

const LONGEST: Readonly<Record<number, string>> = {
  [Infinity]: 'any',
  900: '15 minutes',
  4_194_303: '48 days',
};

const FEATURES: Readonly<Record<string, (of: Capabilities) => boolean | string>> = {
  'run by': (of) => (of.delivers ? (of.durable ? 'workers' : 'a worker in the process') : 'the push itself'),
  'jobs survive the process': (of) => of.durable,
  'a late settlement is told and harmless': (of) => of.fencedSettlement,
  'a delivery can be extended': (of) => of.extend,
  priorities: (of) => of.delivers && { full: 'yes', levels: 'ten levels', none: false }[of.priorityLevels],
  'longest delay': (of) => of.delivers && (LONGEST[of.maxPushDelaySeconds] ?? `${of.maxPushDelaySeconds} s`),
  'unique keys': (of) => of.unique,
  chains: (of) => of.delivers,
  'a queue can be cleared': (of) => of.clear,
  'a queue can be paused': (of) => of.pause,
  'waiting jobs can be browsed': (of) => of.browse,
  'failed jobs are kept': (of) => ({ yes: 'yes', scan: 'yes, oldest first', no: false })[of.failedJobs],
  'a push joins your transaction': (of) => of.transactionalPush,
};

function featureCell(said: boolean | string): string {
  return said === true ? 'yes' : said === false ? '–' : said;
}

/** The short table for choosing a backend. */
export function featuresTable(): string {
  const shown = backends.filter(({ name }) => !name.includes('quorum'));
  const rows = Object.entries(FEATURES).map(([feature, of]) => [
    feature,
    ...shown.map(({ capabilities }) => featureCell(of(capabilities))),
  ]);
  return table(['', ...shown.map(({ name }) => `\`${name}\``)], rows);
}

const waits = (seconds: number): string => (seconds === Infinity ? 'any time' : `${seconds} s at most`);

/** What differs, by capability. */
const TRANSITIONS: readonly (readonly [string, (capabilities: Capabilities) => string])[] = [
  ['2: delayed by a push', ({ maxPushDelaySeconds }) => waits(maxPushDelaySeconds)],
  ['9, 10: delayed again', ({ maxReleaseDelaySeconds }) => waits(maxReleaseDelaySeconds)],
  ['4: promoted, removed, looked at', ({ browse }) => (browse ? 'yes' : 'no')],
  ['6: lease', ({ extend }) => (extend ? 'renewed, extended' : 'none')],
  ['8: released at once, it comes', ({ keepsPlace }) => (keepsPlace ? 'first' : 'last, or anywhere')],
  ['10, 11, 12: spend an attempt', ({ freeDeferral }) => (freeDeferral ? 'no' : 'yes')],
  ['13: happens when', ({ extend }) => (extend ? 'the lease ends' : 'the channel closes')],
  [
    '13: counted as an attempt',
    ({ countsCrashes, freeDeferral }) => (countsCrashes || !freeDeferral ? 'yes' : 'no'),
  ],
  [
    '14: failed jobs are kept',
    ({ failedJobs }) => ({ yes: 'yes', scan: 'in `q.dead`', no: 'no' })[failedJobs],
  ],
  ['18, 19: cleared', ({ clear }) => (clear ? 'yes' : 'no')],
  ['late settlement is told', ({ fencedSettlement }) => (fencedSettlement ? 'always' : 'not always')],
];

/** How the transitions between job states differ by backend. */
export function transitionsTable(): string {
  const shown = backends.filter(({ capabilities }) => capabilities.delivers);
  const rows = TRANSITIONS.map(([what, of]) => [what, ...shown.map(({ capabilities }) => of(capabilities))]);
  return table(['transition', ...shown.map(({ name }) => name)], rows);
}
