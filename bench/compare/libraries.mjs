// The libraries to compare on each backend.
//
// - `only` lists the measurements that a library takes.
// - `against` names the setup of this package that a peer is compared with. It defaults to "ours".
// - A library without a `title` has no row in the main table of the performance page.
// - Libraries with the same `process` are setups of one library, and they share a warmed-up process.
// - A library with `keepsJobs` keeps the status of each finished job.
// - A library with `isOptional` is measured only if --libraries names it.
import { fileURLToPath } from 'node:url';

const DRAINS = ['drain.c1', 'drain.c10', 'drain.c100'];
const PUSHES = ['enqueue.one', 'enqueue.inFlight100', 'enqueue.bulk'];
const ALL_DRAINS = [...DRAINS, 'slowHandler', 'slowNetwork'];
const PEER = [...ALL_DRAINS, ...PUSHES, 'latency', 'idle'];
/** The measurements of a library that keeps the status of each job. */
const KEPT = [...DRAINS, 'enqueue.one', 'enqueue.bulk'];
export const KEPT_COLUMNS = [...KEPT, 'result'];
/** Both this package and Graphile Worker may prefetch this many jobs. */
const PREFETCH = 500;

const driverAt = (path) => new URL(`drivers/${path}.mjs`, import.meta.url).href;
const setup = (name, options, only, more) => ({
  name,
  kind: 'ours',
  driver: driverAt('ours'),
  process: 'ours',
  options,
  only,
  ...more,
});
const peer = (backend, name, title, more) => ({
  name,
  title,
  kind: 'peer',
  package: name,
  driver: driverAt(`${backend}/${name}`),
  process: name,
  only: PEER,
  ...more,
});
const bare = peer('mariadb', 'bare', 'Bare client', {
  kind: 'bare',
  package: undefined,
  only: [...DRAINS, ...PUSHES],
});

const ours = [
  setup('ours', {}, PEER, { title: 'Kinetis Queue' }),
  setup('three-queues', { queues: 3 }, ['turns.c10', 'turns.c100', 'latency']),
  setup('ten-queues', { queues: 10 }, ['idle'], { process: 'ten-queues' }),
];
const prefetch = setup('prefetch', { prefetch: PREFETCH }, ALL_DRAINS, {
  title: 'with prefetch',
  process: 'prefetch',
});
const hundredQueues = setup('hundred-queues', { queues: 100 }, ['requestsPerJob']);
const tracked = setup('tracked', { tracked: true }, KEPT_COLUMNS, {
  title: 'Kinetis Queue',
  process: 'tracked',
  keepsJobs: true,
});
const classes = setup('classes', { removes: true }, KEPT, {
  title: 'Our BullMQ classes',
  driver: driverAt('bullmq-program'),
  process: 'classes',
});
/** The classes keep the data of a finished job, so the native jobs that they are compared with do too. */
const keptAlike = [
  setup('tracked-with-data', { tracked: true, keepsData: true }, KEPT, { process: 'tracked' }),
  setup('tracked-with-key', { tracked: true, keepsData: true, keyed: true }, KEPT, { process: 'tracked' }),
  { ...classes, name: 'classes-with-id', title: undefined, options: { removes: false, keyed: true } },
].map((library) => ({ ...library, isOptional: true }));
const scoped = setup('request-scoped', { scoped: true }, ['drain.c100'], { process: 'request-scoped' });

/** Some peers need Node 24. The libraries that they are compared with then run on it too. */
export const node24 = fileURLToPath(new URL('../runtime/node_modules/node/bin/node', import.meta.url));

/** The backends that the README quotes. Only they have other libraries that keep their jobs. */
export const HEADLINE_BACKENDS = ['redis', 'postgres'];

export const comparisons = {
  redis: {
    title: 'Redis',
    libraries: [
      ...ours,
      tracked,
      prefetch,
      classes,
      { ...classes, name: 'classes-keeping-jobs', options: { removes: false }, keepsJobs: true },
      ...keptAlike,
      peer('redis', 'bee-queue', 'Bee-Queue'),
      peer('redis', 'bullmq', 'BullMQ'),
      peer('redis', 'bullmq', 'BullMQ', {
        keepsJobs: true,
        against: 'tracked',
        name: 'bullmq-keeping-jobs',
        options: { keepsJobs: true },
        only: KEPT_COLUMNS,
      }),
      peer('redis', 'nestjs-bullmq', undefined, { package: undefined, only: ['drain.c100'] }),
      hundredQueues,
    ],
  },
  postgres: {
    title: 'PostgreSQL',
    needsNode24: true,
    libraries: [
      ...ours,
      tracked,
      prefetch,
      peer('postgres', 'graphile-worker', 'Graphile Worker with local queue', {
        name: 'graphile-local-queue',
        process: 'graphile-local-queue',
        options: { localQueue: PREFETCH },
        only: ALL_DRAINS,
        against: 'prefetch',
      }),
      peer('postgres', 'graphile-worker', 'Graphile Worker'),
      peer('postgres', 'bullmq-postgres', 'BullMQ', { package: 'bullmq' }),
      peer('postgres', 'pg-boss', 'pg-boss', { keepsJobs: true, against: 'tracked' }),
      hundredQueues,
    ],
  },
  mariadb: {
    title: 'MariaDB',
    libraries: [...ours, prefetch, hundredQueues, bare],
  },
  sqlite: {
    title: 'SQLite',
    libraries: [...ours, prefetch, peer('sqlite', 'plainjob', 'plainjob')],
  },
  rabbitmq: {
    title: 'RabbitMQ',
    libraries: [
      ...ours,
      prefetch,
      peer('rabbitmq', 'golevelup', 'golevelup', { package: '@golevelup/nestjs-rabbitmq' }),
    ],
  },
  sqs: {
    title: 'Emulated SQS',
    needsNode24: true,
    libraries: [...ours, peer('sqs', 'sqs-consumer', 'sqs-consumer')],
  },
  memory: { title: 'Memory', libraries: [...ours, scoped] },
};

/** The queues that a worker watches. All jobs are on the last one. */
export const queueNames = (count = 1) => [
  ...Array.from({ length: count - 1 }, (_, index) => `empty${index}`),
  'default',
];
