import { AggregationTemporality } from '@opentelemetry/sdk-metrics';
import { expect, test } from 'vitest';
import { type GroupingBackend, memory, provideJobs } from '../../../lib/index.js';
import { Queue, QueueAdmin } from '../../../lib/api/index.js';
import { drain } from '../../../lib/testing.js';
import { BoardFixture } from '../../bull-board/support/board-fixture.js';
import { commandLine, jsonOf } from '../../cli/support/command-line.js';
import { folderWith, OVERRIDE, sqliteFactory } from '../../cli/support/config-file.js';
import { sqliteStore, type Store } from '../../cli/support/sqlite-store.js';
import { describeOnEachStore } from '../../cli/support/stores.js';
import { mentions } from '../../support/mentions.js';
import { LabelledJob, WorkerFixture } from '../../support/worker/worker-fixture.js';
import { Notify } from '../../telemetry/support/order.jobs.js';
import { startApplication } from '../../telemetry/support/start-application.js';
import { TelemetryFixture } from '../../telemetry/support/telemetry-fixture.js';

const MOVE = ['move', '--from=default', '--to=target'];

/** The first letter of a label is the job's group, and "-" means none. */
async function filled({ backend }: Store, ...labels: string[]): Promise<Queue> {
  const { queue } = new WorkerFixture(backend);
  await queue.pushMany(
    labels.map((label) => ({ job: new LabelledJob(label), group: label === '-' ? null : label.charAt(0) })),
  );
  return queue;
}

describeOnEachStore('the CLI on %s', (_, open) => {
  test('stats shows the limits, what holds a queue back and its largest groups', async () => {
    const store = await open();
    const queue = await filled(store, 'x1', 'y1', 'y2', 'y3');
    await queue.push(new LabelledJob('plain'), { queue: 'plain' });
    await store.backend.reserve(['default'], 2);
    const env = { ...store.env, QUEUE_LIMITS: '{"default":{"concurrency":2,"perGroup":{"concurrency":1}}}' };
    const { json } = await jsonOf(['stats'], { env });
    const largestGroups = [
      { group: 'y', waiting: 2, running: 1, heldBy: 'concurrency' },
      { group: 'x', waiting: 0 },
    ];
    expect(json).toMatchObject({
      queues: [
        { queue: 'default', ready: 2, limitStatus: { heldBy: 'concurrency', groups: 2, largestGroups } },
        expect.not.objectContaining({ limitStatus: expect.anything() }),
      ],
    });
    expect((await commandLine(['stats'], { env })).out).toMatch(/y +2 +1 +concurrency/);
  });

  test.for([
    ['the queue', null, ['x1', '-'], 'warning'],
    ['its only group', 'x', ['x1'], 'warning'],
    ['one of two groups', 'x', ['x1', 'y1'], 'problem'],
    ['a group next to plain jobs', 'x', ['x1', '-'], 'problem'],
  ] as const)('doctor tells a timed pause of %s from a missing worker', async ([, group, labels, level]) => {
    const store = await open();
    await filled(store, ...labels);
    await (store.backend as GroupingBackend).pauseFor('default', group, 600);
    const env = { ...store.env, QUEUE_LIMITS: '{"default":{}}' };
    expect((await jsonOf(['doctor', '--waited=0.000001', '--observe=0.01'], { env })).json).toMatchObject({
      findings: expect.arrayContaining([expect.objectContaining({ topic: 'queue default', level })]),
    });
  });

  test('move keeps groups and their order, also for jobs that limits hold back', async () => {
    const [source, target] = [await open(), await sqliteStore('target')];
    const queue = await filled(source, 'a1', 'a2', 'a3', 'b1', 'b2', '-');
    await queue.push(new LabelledJob('c1'), { group: 'c', delaySeconds: 600 });
    await (source.backend as GroupingBackend).pauseFor('default', 'b', 600);
    const limits = { QUEUE_LIMITS: '{"default":{"perGroup":{"rate":{"max":1,"perSeconds":600}}}}' };
    const env = { QUEUE_CONNECTIONS: 'default,target', ...source.env, ...target.env, ...limits };
    expect(await jsonOf(MOVE, { env })).toMatchObject({
      code: 0,
      json: { queues: [{ moved: 7, delayed: 1, left: 0 }] },
    });
    const moved = new WorkerFixture(target.backend);
    const { largestGroups } = await new QueueAdmin(moved.queue).limits('default');
    expect(largestGroups.map(({ group, waiting }) => `${group}${waiting}`)).toEqual(['a3', 'b2', 'c1']);
    while (await moved.worker().processNext(0.01));
    expect(moved.begun.filter((label) => label.startsWith('a'))).toEqual(['a1', 'a2', 'a3']);
  });
});

test(
  'the advice of doctor names a connection other than the default one',
  { tags: ['no-server'] },
  async () => {
    const store = await sqliteStore('target');
    await filled(store, '-');
    const env = { QUEUE_CONNECTIONS: 'default,target', QUEUE_CONNECTION: 'memory', ...store.env };
    const { out } = await commandLine(
      ['doctor', '--connection=target', '--waited=0.000001', '--observe=0.01'],
      { env },
    );
    expect(out).toContain('dist/worker --connection=target --queue=default');
  },
);

test(
  'move leaves grouped jobs and chains at the source if the destination has no groups',
  { tags: ['no-server'] },
  async () => {
    const [source, target] = [await sqliteStore(), await sqliteStore()];
    const queue = await filled(source, 'a1', 'a2', '-');
    await queue.chain([new LabelledJob('first'), { job: new LabelledJob('second'), group: 'a' }]);
    const folder = await folderWith({
      'config.mjs': `export default {
      default: ${sqliteFactory(source)},
      target: async (context) => ${OVERRIDE}(await (${sqliteFactory(target)})(context), { limitStatus: undefined }),
    };`,
    });
    expect(await jsonOf([...MOVE, '--config=config.mjs'], { folder })).toMatchObject({
      code: 1,
      json: { queues: [{ moved: 1, stayed: { group: 3 } }] },
    });
    expect(await queue.counts()).toMatchObject({ ready: 3, reserved: 0 });
  },
);

test.each(['mail:5', '{"mail":{"concurrency":"5"}}'])(
  'QUEUE_LIMITS=%s is rejected',
  { tags: ['no-server'] },
  async (limits) => {
    const { code, err } = await commandLine(['stats'], {
      env: { ...(await sqliteStore()).env, QUEUE_LIMITS: limits },
    });
    expect(code).not.toBe(0);
    expect(err).toMatch(mentions('QUEUE_LIMITS'));
  },
);

test(
  'metrics show the limit that holds a queue back and its largest groups, and only spans name a group',
  { tags: ['no-server'] },
  async () => {
    const fixture = new TelemetryFixture(AggregationTemporality.DELTA);
    const backend = memory({ limits: { mail: { rate: { max: 1, perSeconds: 3_600 } } } });
    const telemetry = fixture.telemetry({ measureQueues: { default: ['mail', 'unlimited'] } });
    const app = await startApplication(backend, { telemetry }, provideJobs(Notify));
    await app
      .get(Queue)
      .pushMany([...'abbbccdefg'].map((group) => ({ job: new Notify('1'), group: `tenant-${group}` })));
    await drain(app);
    const values = async (metric: string, key: string) =>
      Object.fromEntries(
        (await fixture.measured(`kinetis_queue.${metric}`)).map(({ attributes, value }) => [
          attributes[key],
          value,
        ]),
      );
    expect(await values('queue.limited', 'kinetis_queue.limit')).toEqual({
      concurrency: 0,
      rate: 1,
      paused: 0,
    });
    expect(await values('queue.groups', 'messaging.destination.name')).toEqual({ mail: 6 });
    expect(await values('group.waiting', 'kinetis_queue.group.rank')).toEqual({
      1: 3,
      2: 2,
      3: 1,
      4: 1,
      5: 1,
    });
    expect(fixture.spans.flatMap(({ attributes }) => attributes['kinetis_queue.job.group'] ?? [])).toEqual([
      'tenant-a',
    ]);
  },
);

test("Bull Board shows a job's group", { tags: ['no-server'] }, async () => {
  const board = await BoardFixture.open({ default: memory() }, provideJobs(Notify), {});
  await board.app.get(Queue).push(new Notify('1'), { group: 'acme' });
  expect((await board.queue('mail', 'waiting')).jobs).toMatchObject([{ opts: { group: { id: 'acme' } } }]);
});
