// The libraries to measure on each backend. The first two are this package, and `bare` is the plain client library.
import { fileURLToPath } from 'node:url';

const at = (path) => new URL(`drivers/${path}.mjs`, import.meta.url).href;
const ours = [
  { name: 'ours', kind: 'ours', driver: at('ours') },
  { name: 'ours, request-scoped', kind: 'scoped', driver: at('ours'), options: { scoped: true } },
];
/** `package` is the npm name, if it differs from `name`. */
const peer = (backend, name, more = {}) => ({
  name,
  kind: 'peer',
  package: name,
  driver: at(`${backend}/${name}`),
  ...more,
});
const bare = (backend, library = null) => ({
  name: 'bare',
  kind: 'bare',
  driver: at(`${backend}/bare`),
  package: library,
});

const tracked = { ...ours[0], options: { tracked: true } };

/** Some peers need Node 24. The libraries that they are compared with then run on it too. */
export const node24 = fileURLToPath(new URL('../runtime/node_modules/node/bin/node', import.meta.url));

/** `backlog` is the number of waiting jobs before a drain at concurrency 1, 10 and 100. `testbed` defaults to the key. */
export const comparisons = {
  redis: {
    libraries: [...ours, peer('redis', 'bullmq'), peer('redis', 'bee-queue'), bare('redis', 'ioredis')],
    backlog: { c1: 40_000, c10: 120_000, c100: 200_000 },
  },
  postgres: {
    needsNode24: true,
    libraries: [
      ...ours,
      peer('postgres', 'graphile-worker'),
      peer('postgres', 'pg-boss'),
      peer('postgres', 'bullmq-postgres', { package: 'bullmq', slow: true }),
      bare('postgres', 'pg'),
    ],
    backlog: { c1: 20_000, c10: 40_000, c100: 100_000 },
  },
  'redis-tracked': {
    testbed: 'redis',
    libraries: [tracked, peer('redis', 'bullmq', { options: { keepsJobs: true } })],
    backlog: { c1: 30_000, c10: 80_000, c100: 150_000 },
  },
  'postgres-tracked': {
    testbed: 'postgres',
    needsNode24: true,
    libraries: [tracked, peer('postgres', 'pg-boss')],
    backlog: { c1: 10_000, c10: 30_000, c100: 80_000 },
  },
  mariadb: {
    libraries: [...ours, bare('mariadb', 'mariadb')],
    backlog: { c1: 10_000, c10: 50_000, c100: 100_000 },
  },
  sqlite: {
    libraries: [...ours, peer('sqlite', 'plainjob'), bare('sqlite', 'better-sqlite3')],
    backlog: { c1: 30_000, c10: 80_000, c100: 160_000 },
  },
  rabbitmq: {
    libraries: [
      ...ours,
      peer('rabbitmq', 'golevelup', { package: '@golevelup/nestjs-rabbitmq' }),
      bare('rabbitmq', 'amqplib'),
    ],
    backlog: { c1: 20_000, c10: 50_000, c100: 80_000 },
  },
  sqs: {
    needsNode24: true,
    libraries: [...ours, peer('sqs', 'sqs-consumer'), bare('sqs', '@aws-sdk/client-sqs')],
    backlog: { c1: 6_000, c10: 20_000, c100: 30_000 },
  },
  memory: {
    libraries: [...ours, bare('memory')],
    backlog: { c1: 200_000, c10: 300_000, c100: 300_000 },
  },
};
