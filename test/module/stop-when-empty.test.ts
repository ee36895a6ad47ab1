import { Module } from '@nestjs/common';
import { describe, expect, test } from 'vitest';
import { Queue as BullQueue, Worker } from '../../lib/bullmq.js';
import {
  ConnectionFailed,
  defineJob,
  JobHandler,
  KinetisQueueModule,
  memory,
  Queue,
  SchemaOutdatedException,
} from '../../lib/index.js';
import { sleep } from '../../lib/internal/time.js';
import { eventually } from '../support/eventually.js';
import { memoryServers, type Servers, wrap } from '../support/feature-fixture.js';
import { describeOnEachSite } from '../support/feature-sites.js';
import { passInSteps, useVirtualTime } from '../support/time.js';
import { newJob, openClient, range } from '../support/worker/client.js';
import { provider } from './support/boot.js';
import { start } from './support/run.js';

const close = async () => undefined;

/** Starts a worker process for one job class. `ran` has the numbers of the jobs that have ended. */
function startWorker(
  { jobs, state }: Servers,
  Job: ReturnType<typeof newJob>,
  { handle = (_n: number): unknown => undefined, intercept = undefined, flags = [], providers = [] } = {},
) {
  const ran: number[] = [];
  const stateStore = () => wrap(state.stateStore(), {}, intercept, 'state.');
  const connections = {
    default: () => wrap(jobs, { close, featureOptions: { stateStore: 'state' } }, intercept),
    state: () => wrap(state, { close, stateStore }),
    other: memory(),
  };
  const Handler = provider(JobHandler(Job), async ({ data }) => {
    await handle(data.n);
    ran.push(data.n);
  });
  @Module({ imports: [KinetisQueueModule.forRoot({ connections })], providers: [Handler, ...providers] })
  class AppModule {}
  return { ...start(AppModule, ['--stop-when-empty', ...flags]), ran };
}

describeOnEachSite('--stop-when-empty', (servers) => {
  test('runs the backlog and the jobs that follow from it, and leaves a delayed job', async () => {
    const [Job, { client, push }] = [newJob(), await openClient(servers)];
    await push(Job, range(5));
    await push(Job, [99], { delaySeconds: 600 });
    await client.queue.chain([new Job({ n: 5 }), new Job({ n: 6 })]);
    await client.queue.batch([new Job({ n: 7 })], { onSuccess: new Job({ n: 8 }) });
    const { ended, ran } = startWorker(servers, Job, { flags: ['--concurrency=3'] });
    expect(await ended).toBe(0);
    expect(ran.toSorted()).toEqual(range(9));
  });
});

describe('a worker with --stop-when-empty', { tags: ['no-server'] }, () => {
  useVirtualTime();

  async function setUp(options = {}) {
    const servers = await memoryServers();
    return { servers, Job: newJob(options), ...(await openClient(servers)) };
  }

  test('names the option as its reason to stop', async () => {
    const { servers, Job } = await setUp();
    const { ended, log } = startWorker(servers, Job);
    await ended;
    expect(log.event('worker.stopped')).toMatchObject([{ reason: expect.stringContaining('stopWhenEmpty') }]);
  });

  test('waits for a long job, and for the job that it pushes', async () => {
    const { servers, Job, push } = await setUp();
    await push(Job, [1]);
    const handle = (n: number) => n === 1 && sleep(3_000).then(() => push(Job, [2]));
    const { ended, ran } = startWorker(servers, Job, { handle });
    expect([await ended, ran]).toEqual([0, [1, 2]]);
  });

  test('does not trust a count during which a job ran', async () => {
    const { servers, Job, push } = await setUp();
    let counts = 0;
    async function intercept(name, call) {
      const result = await call();
      if (name === 'count' && (counts += 1) === 2) await push(Job, [1]).then(() => sleep(100));
      return result;
    }
    const handle = (n: number) => n === 1 && push(Job, [2], { delaySeconds: 0.2 });
    const { ended, ran } = startWorker(servers, Job, { handle, intercept });
    expect([await ended, ran]).toEqual([0, [1, 2]]);
  });

  test("does not wait for another worker's job, a paused queue or a queue that it does not watch", async () => {
    const { servers, Job, client, push } = await setUp();
    await push(Job, [1]);
    await servers.jobs.reserve([Job.queue], 1);
    await push(Job, [2], { queue: 'paused' });
    await push(Job, [3], { queue: 'unwatched' });
    await client.admin.pause('paused');
    const { ended, ran } = startWorker(servers, Job, { flags: [`--queue=${Job.queue},paused`] });
    expect([await ended, ran]).toEqual([0, []]);
  });

  test('stays between the starts of a rate limit', async () => {
    const { servers, Job, client, push } = await setUp();
    await client.admin.setLimits(Job.queue, { rate: { max: 1, perSeconds: 3 } });
    await push(Job, [1, 2]);
    const { ended, ran } = startWorker(servers, Job);
    expect([await ended, ran]).toEqual([0, [1, 2]]);
  });

  test('runs a debounced job that is due, also if the state store is slow', async () => {
    const { servers, Job, client } = await setUp();
    await client.queue.push(new Job({ n: 1 }), { debounce: { key: 'a', seconds: 1 } });
    await passInSteps(2);
    const intercept = (name, call) => (name === 'state.write' ? sleep(2_000).then(call) : call());
    const { ended, ran } = startWorker(servers, Job, { intercept });
    expect([await ended, ran]).toEqual([0, [1]]);
  });

  test('keeps serving an empty connection while another one has work', async () => {
    const { servers, Job, push } = await setUp();
    const Other = defineJob('other', { connection: 'other' });
    await push(Job, [1]);
    const run = startWorker(servers, Job, {
      flags: ['--connection=default,other'],
      providers: [provider(JobHandler(Other), () => run.ran.push(2))],
      handle: () => sleep(3_000).then(async () => (await run.app).get(Queue).push(new Other())),
    });
    expect([await run.ended, run.ran.toSorted()]).toEqual([0, [1, 2]]);
  });

  test('waits for the backlog of a Worker of the BullMQ classes', async () => {
    const { servers, Job } = await setUp();
    const connection = memory();
    const queue = new BullQueue('legacy', { connection });
    await queue.addBulk(range(2).map((n) => ({ name: 'job', data: n })));
    const limiter = { max: 1, duration: 3_000 };
    const worker = new Worker('legacy', () => sleep(1_000), { connection, limiter });
    const code = await startWorker(servers, Job).ended;
    const completed = await queue.getCompletedCount();
    await Promise.all([worker.close(), queue.close()]);
    expect([code, completed]).toEqual([0, 2]);
  });

  test.each([/^connect/, /^reserve/, /^count/, /^state\.(read|claim)Due/])(
    'waits out an outage of %s',
    async (failing) => {
      const { servers, Job } = await setUp();
      let isDown = true;
      const intercept = (name, call) =>
        isDown && failing.test(name) ? Promise.reject(new ConnectionFailed('down')) : call();
      const { ended, exits, log } = startWorker(servers, Job, { intercept });
      await eventually('the outage', () => log.texts.some((line) => line.includes('down')));
      await passInSteps(5);
      expect(exits).toEqual([]);
      isDown = false;
      expect(await ended).toBe(0);
    },
  );

  test.each([
    [69, new ConnectionFailed('down')],
    [64, new SchemaOutdatedException('no table')],
  ])('exits with code %i if it never can count', async (code, error) => {
    const { servers, Job } = await setUp();
    const intercept = (name, call) => (name === 'count' ? Promise.reject(error) : call());
    const { ended } = startWorker(servers, Job, { intercept, flags: ['--max-connection-failures=3'] });
    expect(await ended).toBe(code);
  });

  test.each([/^connect/, /^reserve/, /^count/])(
    'fails if --max-time ends during an outage of %s',
    async (failing) => {
      const { servers, Job } = await setUp();
      const intercept = (name, call) =>
        failing.test(name) ? Promise.reject(new ConnectionFailed('down')) : call();
      expect(await startWorker(servers, Job, { intercept, flags: ['--max-time=3'] }).ended).toBe(69);
    },
  );

  test('succeeds if --max-time ends while it works', async () => {
    const { servers, Job, push } = await setUp();
    await push(Job, range(9));
    const { ended } = startWorker(servers, Job, { handle: () => sleep(700), flags: ['--max-time=2'] });
    expect(await ended).toBe(0);
  });

  test('does not wait forever for a handler that ignores its timeout', async () => {
    const { servers, Job, push, gate } = await setUp({ timeoutSeconds: 1 });
    await push(Job, [1]);
    const flags = ['--concurrency=2', '--shutdown-timeout=1'];
    expect(await startWorker(servers, Job, { handle: () => gate.promise, flags }).ended).toBe(1);
  });
});
