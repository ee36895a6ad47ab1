// The breaks of `npm run test:compat -- --self-test`. Each one edits the installed copy of the current package. They
// match released names and stored formats, not file names, so that they survive a refactoring of lib/.
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { relabelled, renamed, STORY_BREAKS, upgrade } from './story-breaks.mjs';

const names = (title) => ['names.test', '-t', title];

/** `check` selects the tests to run, and `evidence` must appear in the message of a failed test. A change without
 * `evidence` is allowed, so its tests must pass. */
export const BREAKS = [
  {
    name: 'a renamed export',
    replace: [/\bisIsolatedProcess\b/g, 'isChildProcess'],
    check: names('exported values'),
    evidence: 'isIsolatedProcess',
  },
  {
    name: 'a renamed type',
    replace: renamed('RecordedQueues'),
    check: names('exported types'),
    evidence: 'RecordedQueues',
  },
  {
    name: 'a removed option',
    replace: [/readonly prepareStatements\?: boolean;/g, ''],
    check: names('exported types'),
    evidence: 'prepareStatements',
  },
  {
    name: 'a narrowed option',
    replace: [/ssl\?: boolean \| object/g, 'ssl?: boolean'],
    check: names('exported types'),
    evidence: '.ssl',
  },
  {
    name: 'an option that became required',
    replace: [/\bheartbeatSeconds\?:/g, 'heartbeatSeconds:'],
    check: names('exported types'),
    evidence: 'heartbeatSeconds',
  },
  {
    name: 'a new required option',
    replace: [/readonly poolSize\?: number;/g, '$& readonly owner: string;'],
    check: names('exported types'),
    evidence: '.owner',
  },
  {
    name: 'a renamed command',
    replace: [/"doctor"/g, '"diagnose"'],
    check: names('commands'),
    evidence: 'doctor',
  },
  {
    name: 'a renamed command flag',
    replace: [/"show-args"/g, '"with-args"'],
    check: names('commands'),
    evidence: '--show-args',
  },
  {
    name: 'a renamed worker flag',
    replace: [/"max-memory"/g, '"memory"'],
    check: names('worker flags'),
    evidence: '--max-memory',
  },
  {
    name: 'a renamed variable',
    replace: [/"REDIS_<NAME>_TLS"/g, '"REDIS_<NAME>_SSL"'],
    check: names('variables'),
    evidence: 'REDIS_TLS',
  },
  {
    name: 'a renamed error code',
    replace: [/\bLEASE_LOST\b/g, 'LEASE_EXPIRED'],
    check: names('error codes'),
    evidence: 'LEASE_LOST',
  },
  {
    name: 'a renamed log event',
    replace: [/"job\.lease-lost"/g, '"job.lease-expired"'],
    check: names('log event'),
    evidence: 'job.lease-lost',
  },
  {
    name: 'a method that the guide calls is gone at run time',
    replace: [/async pushMany\(/g, 'async pushAll('],
    check: ['programs.test', '-t', 'guide examples'],
    evidence: 'pushMany',
  },
  {
    name: 'a renamed Redis key',
    replace: [/"unique"(?=,?\n)/g, '"uniques"'],
    check: ['plain-jobs.test', '-t', 'written .* redis'],
    evidence: 'unique key',
  },
  {
    name: 'a renamed RabbitMQ queue',
    replace: [/\}\.dead`/g, '}.failed`'],
    check: ['plain-jobs.test', '-t', 'written by 0.1.0.* rabbitmq'],
    evidence: 'failed jobs',
  },
  {
    name: 'a migration that drops the paused queues',
    replace: [
      /"sqlite": \[[^]*?"version": 2,[^]*?"statements": \[/,
      '$&"delete from kinetis_queue_paused_queues",',
    ],
    check: ['plain-jobs.test', '-t', 'written .* sqlite'],
    evidence: 'paused queue',
  },
  {
    name: 'jobs in a format that the release cannot read',
    replace: [/ENVELOPE_VERSION = 1\b/g, 'ENVELOPE_VERSION = 3'],
    check: ['rolling-deploy.test', '-t', 'drain .* postgres'],
    evidence: 'needs a newer version',
  },
  {
    name: 'a lost member of a union',
    replace: [/(type BatchState = [^;]*)'cancelled'/g, "$1'stopped'"],
    check: names('exported types'),
    evidence: 'no longer allows "cancelled"',
  },
  {
    name: 'a new member of a union',
    replace: [/type BatchState = /g, "$&'paused' | "],
    check: names('exported types'),
  },
  {
    name: 'a renamed type that the manual does not show',
    replace: renamed('RedisClusterOptions'),
    check: names('exported types'),
  },
  {
    name: 'a renamed method of custom state stores',
    replace: [/\bclaimDue(?=\()/g, 'leaseDue'],
    check: ['programs.test', '-t', 'custom state store'],
    evidence: 'leaseDue',
  },
  {
    name: 'a renamed kind of status records',
    replace: [/(?<=(?:KIND = |kind: ))"job"/g, '"status"'],
    check: upgrade('sqlite'),
    evidence: 'what the two versions read',
  },
  {
    name: 'a renamed kind of timer records',
    replace: [/`timer:\$\{/g, '`timers:${'],
    check: upgrade('postgres'),
    evidence: 'what the two versions read',
  },
  {
    name: 'a renamed field of schedules',
    replace: renamed('plans'),
    check: upgrade('mariadb'),
    evidence: 'Story schedules',
  },
  {
    name: 'a renamed kind of batch parts',
    replace: [/"batch-part"/g, '"batch-piece"'],
    check: upgrade('redis'),
    evidence: 'Story halfDone',
  },
  {
    name: 'a renamed field of batch counts',
    replace: renamed('tallies'),
    check: upgrade('sqlite'),
    evidence: 'Story',
  },
  {
    name: 'a changed mark of callbacks that must be pushed',
    replace: [/(?<=callbacks\[\w+\] =+ )"due"/g, '"owed"'],
    check: upgrade('redis'),
    evidence: 'Story',
  },
  {
    name: 'another hash of debounce keys',
    replace: [/(?<=\$\{queue\})\\n(?=\$\{key\})/g, ':'],
    check: upgrade('redis'),
    evidence: 'Story debounces',
  },
  {
    name: 'a renamed Redis key of groups',
    replace: [/"group-ready"/g, '"group-waiting"'],
    check: upgrade('redis'),
    evidence: 'Story groups',
  },
  {
    name: 'a renamed kind of limit records',
    replace: [/`limits:\$\{/g, '`permits:${'],
    check: upgrade('rabbitmq with postgres'),
    evidence: 'Story ratesAndTimedPauses',
  },
  {
    name: 'a renamed mark of complete()',
    replace: renamed('completed'),
    check: upgrade('postgres'),
    evidence: 'needs a newer version',
  },
  {
    name: 'a renamed outbox queue',
    replace: [/"kinetis-outbox-"/g, '"kinetis-relay-"'],
    check: upgrade('sqlite'),
    evidence: 'Story outboxRows',
  },
  {
    name: 'a renamed quorum dead-letter queue',
    replace: [/\.quorum\.dead\b/g, '.quorum.failed'],
    check: upgrade('rabbitmq quorum with redis'),
    evidence: 'Story failedJobs',
  },
  {
    name: 'a renamed method',
    replace: renamed('retryUndos'),
    check: names('exported types'),
    evidence: 'retryUndos',
  },
  {
    name: 'a renamed BullMQ method',
    replace: renamed('upsertJobScheduler'),
    check: names('exported types'),
    evidence: 'upsertJobScheduler',
  },
  {
    name: 'a renamed subcommand',
    replace: relabelled('job owing'),
    check: names('commands'),
    evidence: 'owing',
  },
  {
    name: 'an edited migration of 0.5.0',
    replace: [/^ {2}priority integer,$(?=\n {2}unique_key text,)/m, '  priority smallint,'],
    check: names('migration'),
    evidence: '0004_kinetis_queue.sql',
  },
  {
    name: 'an edited migration of 0.6.0',
    replace: [/(?<=add column if not exists on_duplicate )text/g, 'varchar(9)'],
    check: names('migration'),
    evidence: '0005_kinetis_queue.sql',
  },
  {
    name: 'journals that a worker of 0.6.0 cannot find',
    replace: relabelled('steps-page'),
    check: ['rolling-deploy.test', '-t', 'loses no job on sqlite'],
    evidence: 'the jobs that have run too often',
  },
  {
    name: 'encrypted jobs that a worker of 0.6.0 does not accept',
    replace: [/(?<= = )"encryption"/g, '"ciphers"'],
    check: ['rolling-deploy.test', '-t', 'stored names loses no job on redis'],
    evidence: 'needs a newer version',
  },
  ...STORY_BREAKS,
];

/** The paths and texts of the code, the declarations and the migrations in `folder`. */
function sourcesIn(folder) {
  return readdirSync(folder, { recursive: true })
    .filter((file) => /\.(js|d\.ts|sql)$/.test(file))
    .map((file) => [join(folder, file), readFileSync(join(folder, file), 'utf8')]);
}

/** Throws if the code has changed so that a break would leave it intact. */
export function assertBreaksMatch(...folders) {
  const sources = folders.flatMap(sourcesIn);
  const outdated = BREAKS.filter(({ replace }) =>
    sources.every(([, text]) => text.replace(...replace) === text),
  );
  const names = outdated.map(({ name }) => `"${name}"`).join(', ');
  if (names)
    throw new Error(
      `These breaks match nothing: ${names}. Update them in test/compat/breaks.mjs or story-breaks.mjs.`,
    );
}

export function applyBreak(folder, { replace }) {
  for (const [path, text] of sourcesIn(folder)) {
    const broken = text.replace(...replace);
    if (broken !== text) writeFileSync(path, broken);
  }
}
