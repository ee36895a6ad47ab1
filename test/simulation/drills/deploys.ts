// Schedules while deploys change them, and while other applications use their names.
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import {
  defineJob,
  JobHandler,
  KinetisQueueModule,
  provideSchedules,
  QueueWorkers,
} from '../../../lib/index.js';
import { EPOCH, sleep } from '../clock.js';
import { type Drill, Task } from './drill.js';

/** A Nest worker whose class `report` is on `queue`. With `everySeconds`, it declares the schedule `tick`. */
function startVersion(drill: Drill, queue: string, everySeconds?: number) {
  const Report = defineJob('report', { queue });
  class Provider {
    run({ data }, delivery) {
      return drill.work(data, delivery);
    }
  }
  class Root {}
  JobHandler(Report)(Provider.prototype, 'run');
  const tick = {
    name: 'tick',
    everySeconds,
    startAt: new Date(EPOCH),
    job: () => new Report({ label: 'tick' }),
  };
  return drill.start(async (process) => {
    Module({
      imports: [KinetisQueueModule.forRoot({ connections: drill.connections(process) })],
      providers: [Provider, ...(everySeconds ? provideSchedules(tick) : [])],
    })(Root);
    const options = { logger: drill.logger, abortOnError: false };
    const application = await NestFactory.createApplicationContext(Root, options);
    await application.get(QueueWorkers).start({ name: process.name, queues: [queue], concurrency: 5 });
    return application;
  });
}

const clashesOf = async (admin) =>
  (await admin.findings({ queues: ['default', 'reports'] })).filter(({ cause }) => cause === 'name-clash')
    .length;

/** Waits, and checks that `tick` has fired once for each due time of the intervals, and for no other time. */
async function expectTicks(drill: Drill, intervals: number[]) {
  const from = Math.ceil(Date.now() / 1_000) * 1_000 + 2_000;
  const seconds = Array.from({ length: 7 }, (_, index) => from + index * 1_000);
  await sleep(seconds.at(-1) + 2_500 - Date.now());
  const fired = drill.runsOf('tick').map(({ scheduledAt }) => scheduledAt);
  drill.expect(
    `The due times of every ${intervals.join(' and ')} seconds`,
    fired.filter((time) => time >= from && time <= seconds.at(-1)).sort((a, b) => a - b),
    seconds.filter((time) => intervals.some((every) => (time - EPOCH) % (every * 1_000) === 0)),
  );
}

/** One deploy changes a declared schedule and moves its class to another queue. The next deletes the schedule. */
export async function deploys(drill: Drill) {
  drill.ledger.settings.isDurable = true;
  const { schedules, admin } = await drill.connect();
  const [before, after] = drill.sample([2, 3, 5], 2);
  const old = [await startVersion(drill, 'default', before), await startVersion(drill, 'default', before)];
  const Report = defineJob('report');
  await schedules.upsert('follower', { everySeconds: 4, job: new Report({ label: 'follower' }) });
  await expectTicks(drill, [before]);
  const id = await schedules.runNow('tick');
  await drill.expectSoon('The runs of runNow()', () => drill.runs.filter((run) => run.id === id).length, 1);
  await drill.expectError('An upsert of a declared schedule', () =>
    schedules.upsert('tick', { everySeconds: 1, job: new Report({ label: 'tick' }) }),
  );
  drill.expect('The clashes of one version', await clashesOf(admin), 0);

  const canary = await startVersion(drill, 'reports', after);
  await sleep(2_000);
  drill.expect('The clashes of the class and the schedule', await clashesOf(admin), 2);
  await sleep(8_000);
  drill.expect(
    'The queues of a schedule next to a canary',
    [...new Set(drill.runsOf('follower').map(({ queue }) => queue))],
    ['default'],
  );
  for (const worker of old) await worker.stop();
  await drill.expectSoon(
    'The queue of that schedule after the deploy',
    async () => (await schedules.get('follower')).queue,
    'reports',
    15_000,
  );
  await expectTicks(drill, [after]);
  drill.expect('The queue of its last job', drill.runsOf('follower').at(-1).queue, 'reports');
  drill.expect('The clashes after the deploy', await clashesOf(admin), 0);

  await drill.worker();
  await sleep(500);
  await schedules.upsert('follower', { everySeconds: 3_600, job: new Task({ label: 'intruder' }) });
  drill.expect('The clashes after another application has taken a name', await clashesOf(admin), 1);

  await canary.stop();
  await sleep(6_000);
  drill.expect(
    'The schedules that need a worker',
    (await admin.demand({ queues: ['reports'], maxAgeSeconds: 0 })).dueSchedules,
    ['tick'],
  );
  await startVersion(drill, 'reports');
  await drill.expectSoon(
    'Whether the deleted schedule is retired',
    async () => (await schedules.get('tick')).retired,
    true,
    125_000,
  );
  drill.expect(
    'The schedules that need a worker then',
    (await admin.demand({ queues: ['reports'], maxAgeSeconds: 0 })).dueSchedules,
    [],
  );
  await startVersion(drill, 'reports', after);
  await expectTicks(drill, [after]);
}

/** A schedule skips its due times while its last job runs, or while another job has its key. */
export async function blockers(drill: Drill) {
  const { queue, schedules, clearable } = await drill.connect();
  const blockerOf = async (name: string) => (await schedules.get(name)).blocked?.jobId;
  const job = (label: string, ms?: number) => new Task({ label, ms });
  await Promise.all([drill.worker(), drill.worker()]);
  const holder = await queue.push(job('holder', 7_000), { uniqueKey: 'a', track: true });
  await schedules.upsert('keyed', { everySeconds: 2, uniqueKey: 'a', maxRuns: 10, job: job('keyed') });
  await schedules.upsert('slow', { everySeconds: 2, overlap: 'skip', job: job('slow', 5_000) });
  await sleep(5_500);
  drill.expect('The job that blocks by its key', await blockerOf('keyed'), holder);
  drill.expect('The job that blocks by running', await blockerOf('slow'), drill.runsOf('slow')[0].id);
  drill.expect('The jobs that have run', drill.labels, ['holder', 'slow']);
  await drill.expectSoon(
    'Whether the key lets its schedule go on',
    () => drill.labels.includes('keyed'),
    true,
  );

  // Nobody works on this queue, so only clear() ends its job.
  const { nextRunAt } = await schedules.upsert('idle', {
    everySeconds: 2,
    overlap: 'skip',
    queue: 'idle',
    job: job('idle'),
  });
  await sleep(nextRunAt - Date.now() + 3_200);
  const cleared = await blockerOf('idle');
  await clearable.clear('idle');
  drill.expect('The state of a cleared job', (await queue.job(cleared).status()).state, 'cancelled');
  await drill.expectSoon(
    'Whether its schedule goes on',
    async () => (await schedules.get('idle')).lastJobId !== cleared,
    true,
  );
}

/** Two applications share a state store, and their stored names do or do not fit their queues. */
export async function namesakes(drill: Drill) {
  drill.ledger.settings.isDurable = true;
  async function open(prefix: string, storedName: string) {
    const connections = drill.connections();
    const located = () => {
      const backend = connections.default();
      const featureOptions = { ...backend.featureOptions, storedName };
      return { ...backend, featureOptions, describeLocation: async () => ({ prefix }) };
    };
    const client = await drill.connect({ ...connections, default: located });
    await client.schedules.upsert(`of-${prefix}`, { everySeconds: 60, job: new Task({ label: prefix }) });
    await sleep(500);
    return client;
  }
  const first = await open('shop', 'shop');
  for (const [prefix, storedName] of drill.sample(
    [
      ['shop', 'shop'],
      ['blog', 'blog'],
    ],
    2,
  ))
    await open(prefix, storedName);
  drill.expect('The warnings of names that fit', drill.warnings, []);
  for (const [index, [prefix, storedName]] of drill
    .sample(
      [
        ['shop', 'store'],
        ['wiki', 'shop'],
      ],
      2,
    )
    .entries()) {
    drill.warnings.length = 0;
    await (await open(prefix, storedName)).close();
    drill.expect(`Whether ${storedName} for ${prefix} causes a warning`, drill.warnings.length > 0, true);
    drill.expect('The clashes that the first application finds', await clashesOf(first.admin), index + 1);
  }
  await sleep(3_700_000);
  drill.expect('The clashes after an hour', await clashesOf(first.admin), 0);
}
