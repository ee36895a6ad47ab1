// The libraries to compare on each backend.
//
// - `only` lists the measurements that a library takes.
// - `against` names the setup of this package that a peer is compared with. It defaults to "ours".
// - A library without a `title` has no row in the main table of the performance page.
// - Libraries with the same `process` are setups of one library, and they share a warmed-up process.
// - A library with `keepsJobs` keeps the status of each finished job.
// - `reference` names the library that a setup with kept jobs is divided by.
// - A library with `isVariant` has a row in the tables, but is not in the chart or the README.
// - A library with `isOptional` is measured only if --libraries names it.
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';

const DRAINS = ['drain.c1', 'drain.c10', 'drain.c100'];
const PUSHES = ['enqueue.one', 'enqueue.inFlight100', 'enqueue.bulk'];
const PRODUCERS = ['producers.busy', 'producers.slow'];
const PEER = [...DRAINS, 'slowHandler', 'slowNetwork', ...PUSHES, ...PRODUCERS, 'latency', 'idle'];
/** The measurements of a library that keeps the status of each job. */
const KEPT = [...DRAINS, ...PUSHES, ...PRODUCERS];
/** The measurements of our BullMQ classes, and of the native jobs that they are compared with. */
const OF_CLASSES = [...DRAINS, 'enqueue.one', 'enqueue.bulk'];
/** The measurements of a queue in which some jobs have a unique key. */
const OF_MIXED = ['drain.c10', 'drain.c100', 'enqueue.bulk'];
/** The columns of the tables of kept jobs, which are all that --kept measures. */
export const KEPT_COLUMNS = [...DRAINS, ...PUSHES, 'result', 'keptBytes'];
/** With a prefetch, the concurrency hardly matters. */
const PREFETCHING = ['drain.c10', 'slowNetwork'];
/** Both this package and Graphile Worker may prefetch this many jobs. */
const PREFETCH = 500;
/** A chunk handler gets up to `size` jobs, and takes `callMs` for any number of them. */
export const CHUNK = { size: 100, callMs: 2 };
/** In a mixed queue, one of this many jobs has a unique key. */
const KEY_EVERY = 10;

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
  isOptional: true,
});

const ours = [
  setup('ours', {}, PEER, { title: 'Kinetis Queue' }),
  setup('three-queues', { queues: 3 }, ['turns.c10', 'turns.c100', 'latency'], { isOptional: true }),
  setup('ten-queues', { queues: 10 }, ['idle'], { process: 'ten-queues', isOptional: true }),
];
/** The same as "ours" in other processes, which shows how large a ratio can get by chance. It comes last in a list. */
export const control = setup('control', {}, ['drain.c10', 'enqueue.one'], { process: 'control' });
const prefetch = setup('prefetch', { prefetch: PREFETCH }, PREFETCHING, {
  title: 'with prefetch',
  process: 'prefetch',
});
const hundredQueues = setup('hundred-queues', { queues: 100 }, ['requestsPerJob'], { isOptional: true });

const keeping = (name, options, only, more) =>
  setup(name, { tracked: true, ...options }, only, { process: name, keepsJobs: true, ...more });
const trackedOver = (reference) => [
  keeping('tracked', {}, [...KEPT, 'result'], { title: 'Kinetis Queue', reference }),
  ...[
    keeping('tracked-prefetch', { prefetch: PREFETCH }, PREFETCHING),
    keeping('tracked-chunks', { chunk: CHUNK }, ['drain.c1', 'drain.c10']),
    keeping('tracked-progress', { reportsProgress: true }, DRAINS),
  ].map((library) => ({ ...library, reference: 'tracked', isOptional: true })),
];
const tutorialOver = (reference, mixedReference) => [
  keeping('tutorial', { isTutorial: true }, [...OF_CLASSES, 'keptBytes'], {
    title: "with the tutorial's set-up",
    isVariant: true,
    reference,
  }),
  keeping('mixed', { isTutorial: true, keyEvery: KEY_EVERY }, OF_MIXED, {
    title: 'with that set-up and keys',
    isVariant: true,
    reference: mixedReference,
  }),
];
/** Returns a peer that keeps its jobs, followed by the same peer on a mixed queue. */
const withMixed = (library, name) => [
  library,
  {
    ...library,
    name,
    title: `${library.title} with keys`,
    isVariant: true,
    against: 'mixed',
    options: { ...library.options, keyEvery: KEY_EVERY },
    only: OF_MIXED,
  },
];

const classes = setup('classes', { removes: true }, OF_CLASSES, {
  title: 'Our BullMQ classes',
  driver: driverAt('bullmq-program'),
  process: 'classes',
});
/** The classes keep the data of a finished job, so the native jobs that they are compared with do too. */
const keptAlike = [
  setup('tracked-with-data', { tracked: true, keepsData: true }, OF_CLASSES, { process: 'tracked' }),
  setup('tracked-with-key', { tracked: true, keepsData: true, keyEvery: 1 }, OF_CLASSES, {
    process: 'tracked',
  }),
  { ...classes, name: 'classes-with-id', title: undefined, options: { removes: false, keyed: true } },
].map((library) => ({ ...library, isOptional: true }));
const scoped = setup('request-scoped', { scoped: true }, ['drain.c100'], {
  process: 'request-scoped',
  isOptional: true,
});

/** The backends that the README quotes. Only they have other libraries that keep their jobs. */
export const HEADLINE_BACKENDS = ['redis', 'postgres'];

export const comparisons = {
  redis: {
    title: 'Redis',
    libraries: [
      ...ours,
      ...trackedOver('bullmq-keeping-jobs'),
      ...tutorialOver('bullmq-keeping-jobs', 'bullmq-mixed'),
      prefetch,
      classes,
      {
        ...classes,
        name: 'classes-keeping-jobs',
        options: { removes: false },
        keepsJobs: true,
        reference: 'bullmq-keeping-jobs',
      },
      ...keptAlike,
      peer('redis', 'bee-queue', 'Bee-Queue'),
      peer('redis', 'bullmq', 'BullMQ'),
      ...withMixed(
        peer('redis', 'bullmq', 'BullMQ', {
          keepsJobs: true,
          against: 'tracked',
          name: 'bullmq-keeping-jobs',
          options: { keepsJobs: true },
          only: [...KEPT, 'result', 'keptBytes'],
        }),
        'bullmq-mixed',
      ),
      peer('redis', 'nestjs-bullmq', undefined, {
        package: undefined,
        only: ['drain.c10'],
        isOptional: true,
      }),
      hundredQueues,
      control,
    ],
  },
  postgres: {
    title: 'PostgreSQL',
    libraries: [
      ...ours,
      ...trackedOver('pg-boss'),
      ...tutorialOver('pg-boss', 'pg-boss-mixed'),
      prefetch,
      peer('postgres', 'graphile-worker', 'Graphile Worker with local queue', {
        name: 'graphile-local-queue',
        process: 'graphile-local-queue',
        options: { localQueue: PREFETCH },
        only: PREFETCHING,
        against: 'prefetch',
      }),
      peer('postgres', 'graphile-worker', 'Graphile Worker'),
      peer('postgres', 'bullmq-postgres', 'BullMQ', { package: 'bullmq' }),
      ...withMixed(
        peer('postgres', 'pg-boss', 'pg-boss', {
          keepsJobs: true,
          against: 'tracked',
          only: [...KEPT, 'idle', 'keptBytes'],
        }),
        'pg-boss-mixed',
      ),
      hundredQueues,
      control,
    ],
  },
  mariadb: {
    title: 'MariaDB',
    libraries: [...ours, ...trackedOver('ours'), prefetch, hundredQueues, bare, control],
  },
  sqlite: {
    title: 'SQLite',
    libraries: [...ours, ...trackedOver('ours'), prefetch, peer('sqlite', 'plainjob', 'plainjob'), control],
  },
  rabbitmq: {
    title: 'RabbitMQ',
    libraries: [
      ...ours,
      prefetch,
      peer('rabbitmq', 'golevelup', 'golevelup', { package: '@golevelup/nestjs-rabbitmq' }),
      control,
    ],
  },
  sqs: {
    title: 'Emulated SQS',
    libraries: [...ours, peer('sqs', 'sqs-consumer', 'sqs-consumer'), control],
  },
  memory: { title: 'Memory', libraries: [...ours, scoped, control] },
};

/** The backends on which jobs can be kept. */
export const KEPT_BACKENDS = Object.keys(comparisons).filter((backend) =>
  comparisons[backend].libraries.some(({ keepsJobs }) => keepsJobs),
);

/** The libraries that a run can measure. Of a reference that removes its jobs, --kept needs only the drains. */
export function candidatesOn(backend, isKeptOnly) {
  const { libraries } = comparisons[backend];
  if (!isKeptOnly) return libraries;
  return libraries.flatMap((library) => {
    if (library.keepsJobs) return library;
    return libraries.some(({ reference }) => reference === library.name) ? { ...library, only: DRAINS } : [];
  });
}

/** The name of a setup when it runs on the checkout that --baseline names. */
export const onBaseline = (name) => `${name}@baseline`;

/** Returns the libraries of a run. With a baseline, each setup of this package is followed by that of the other checkout. */
export function librariesOn(backend, { named, baseline, isKeptOnly }) {
  const chosen = candidatesOn(backend, isKeptOnly).filter(
    ({ name, isOptional }) => named?.includes(name) ?? !isOptional,
  );
  if (baseline === undefined) return chosen;
  const checkout = pathToFileURL(join(baseline, '/')).href;
  return chosen.flatMap((library) => {
    if (library.kind !== 'ours' || library === control) return library;
    return [
      library,
      { ...library, name: onBaseline(library.name), process: onBaseline(library.process), checkout },
    ];
  });
}

/** The queues that a worker watches. All jobs are on the last one. */
export const queueNames = (count = 1) => [
  ...Array.from({ length: count - 1 }, (_, index) => `empty${index}`),
  'default',
];
