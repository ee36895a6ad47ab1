// @module-tag no-server
// @module-tag release
import { expect, test } from 'vitest';
import { waitFor } from '../../support/eventually.js';
import { Heavy, isRunning, Plain, site, Timed, untilEnded } from './site.js';

test.each([
  ['SIGTERM', ''],
  ['SIGINT', '1'],
] as const)(
  'a job finishes although every process gets %s (shutdown hooks: %s)',
  async (signal, SHUTDOWN_HOOKS) => {
    const { fixture, queue, worker, push, logged } = await site({ env: { SHUTDOWN_HOOKS } });
    const job = await push(new Heavy({ act: 'hold' }));
    await push(new Heavy({ act: 'pid' }));
    const [{ pid }] = await fixture.seen('start');
    process.kill(pid, signal);
    worker.signal(signal);
    await logged('worker.draining');
    fixture.letGo();
    await worker.exit();
    expect(await job.status()).toMatchObject({ state: 'succeeded', attempts: 1 });
    expect(fixture.history().flatMap((line) => (line.pid === pid ? line.event : []))).toEqual([
      'boot',
      'start',
      'end',
      'flush',
      'destroy',
    ]);
    expect(isRunning(pid)).toBe(false);
    expect(await queue.counts('heavy')).toMatchObject({ ready: 1, reserved: 0 });
  },
);

test('jobs that wait for a child keep their timeout, take no slot, and are left to other workers', async () => {
  const { fixture, queue, push, run } = await site({ args: ['--queue=heavy,plain'] });
  await push(new Heavy({ act: 'block' }));
  const waiting = await Promise.all([1, 2, 3, 4, 5].map(() => push(new Timed({ act: 'pid' }))));
  const [{ pid }] = await fixture.seen('start');
  await run(new Plain({ act: 'pid' }));
  await waitFor('the other jobs to be in their queue', async () => (await queue.counts('heavy')).ready === 5);
  fixture.letGo();
  expect(new Set(await Promise.all(waiting.map((job) => job.result())))).toEqual(new Set([pid]));
});

test('a plain job passes an isolated job of its own queue that waits for a child', async () => {
  const { fixture, worker, push, run } = await site();
  for (const act of ['block', 'pid']) await push(new Heavy({ act }), { queue: 'plain' });
  await fixture.seen('start');
  expect(await run(new Plain({ act: 'pid' }))).toBe(worker.pid);
});

test('a job that is requeued for lack of a child does not use up its rate', async () => {
  const { fixture, queue, logged } = await site({ args: ['--queue=rated'] });
  await queue.pushMany([new Heavy({ act: 'block' }), new Heavy({ act: 'pid' })], { queue: 'rated' });
  await logged('job.given-back');
  fixture.letGo();
  expect(await fixture.seen('end', 2)).toMatchObject([{ act: 'block' }, { act: 'pid' }]);
});

test('a job whose slot is taken during the boot still finds its child', async () => {
  const env = { QUEUE_CONCURRENCY: '1', ISOLATION: '{"idleSeconds":0.3}' };
  const { fixture, push, logged } = await site({ args: ['--queue=heavy,plain'], env });
  for (const job of [new Heavy({ act: 'pid' }), new Plain({ act: 'hold' }), new Plain({ act: 'obey' })])
    await push(job);
  await logged('job.given-back');
  fixture.letGo();
  expect((await fixture.seen('start', 3)).map(({ act }) => act)).toEqual(['hold', 'pid', 'obey']);
  expect(fixture.lines('boot')).toHaveLength(2);
});

test('an earlier queue gets the children first', async () => {
  const { fixture, push } = await site({ args: ['--queue=heavy,limited'] });
  for (let n = 0; n < 8; n += 1) await push(new Heavy({ act: 'slow' }));
  await push(new Heavy({ act: 'pid' }), { queue: 'limited' });
  expect((await fixture.seen('start', 9)).at(-1)).toMatchObject({ act: 'pid' });
});

test('children run side by side up to their limit, end when idle, and start again', async () => {
  const { fixture, push, run } = await site({ env: { ISOLATION: '{"maxProcesses":2,"idleSeconds":0.5}' } });
  for (let n = 0; n < 3; n += 1) await push(new Heavy({ act: 'block' }));
  const pids = (await fixture.seen('start', 2)).map(({ pid }) => pid);
  fixture.letGo();
  expect(new Set((await fixture.seen('end', 3)).map(({ pid }) => pid))).toEqual(new Set(pids));
  for (const pid of pids) await untilEnded(pid);
  expect(pids).not.toContain(await run(new Heavy({ act: 'pid' })));
});

test.each([1, 2])('a child ends after %i jobs if that is its limit', async (maxJobsPerProcess) => {
  const { fixture, run } = await site({ env: { ISOLATION: JSON.stringify({ maxJobsPerProcess }) } });
  const pids = await Promise.all([1, 2, 3, 4].map(() => run(new Heavy({ act: 'pid' }))));
  expect(new Set(pids).size).toBe(4 / maxJobsPerProcess);
  await fixture.seen('destroy', 4 / maxJobsPerProcess);
  expect(fixture.lines('start')).toHaveLength(4);
});

test("a job starts after its child's boot, also if it needs a second child", async () => {
  const { fixture, push } = await site({ env: { SLOW_BOOT: '1' } });
  const statusAfter = async (act: string) => {
    const job = await push(new Heavy({ act }));
    await job.result();
    return (await job.status())!;
  };
  const first = await statusAfter('leaveExit');
  expect(Number(first.startedAt)).toBeGreaterThan(fixture.lines('boot').at(-1)!.at + 400);
  // Its start moves by the second child's boot. The time that it has spent in the first child still counts as run time.
  const second = await statusAfter('pid');
  expect(Number(second.startedAt) - Number(second.pushedAt)).toBeGreaterThan(400);
  expect(fixture.lines('boot')).toHaveLength(3);
});

test('a child that cannot boot fails no job, and holds up no plain job of the queue', async () => {
  const { fixture, push, run, logged } = await site({ env: { BOOT_FAILS: '1', QUEUE_CONCURRENCY: '1' } });
  const job = await push(new Heavy({ act: 'pid' }), { queue: 'plain' });
  await logged('worker.child-not-started');
  await run(new Plain({ act: 'pid' }));
  fixture.letGo();
  await job.result();
  expect(await job.status()).toMatchObject({ attempts: 1 });
});

test('a worker with one queue leaves its backlog alone while no child can boot', async () => {
  const env = { BOOT_FAILS: '1', QUEUE_CONCURRENCY: '1' };
  // No class that runs without a child declares this queue, so no such job can be behind the backlog.
  const own = { queue: 'own' };
  const { fixture, queue, worker, push } = await site({ env, args: ['--queue=own'] });
  await queue.pushMany(Array.from({ length: 30 }, () => ({ job: new Heavy({ act: 'pid' }), ...own })));
  const failedBoots = () =>
    worker.logged().filter(({ message }) => message.event === 'worker.child-not-started');
  await waitFor('a second boot', () => failedBoots().length > 1);
  const { jobs } = await queue.connection.backend.listJobs({ ...own, state: 'ready', limit: 30 });
  expect(jobs.filter(({ header }) => header.serial === 0).length).toBeGreaterThan(20);
  fixture.letGo();
  await (await push(new Heavy({ act: 'pid' }), own)).result();
});

test.each(['--once', '--max-jobs=1', '--stop-when-empty'])('%s waits for the child', async (flag) => {
  const { worker, push } = await site({ args: [flag] });
  const job = await push(new Heavy({ act: 'pid' }));
  expect(await worker.exit()).toBe(0);
  expect(await job.status()).toMatchObject({ state: 'succeeded' });
});

test('a child opens no debugger', async () => {
  const { worker, run } = await site({ env: { NODE_OPTIONS: '--inspect=127.0.0.1:0' } });
  await run(new Heavy({ act: 'pid' }));
  expect(worker.output.match(/ws:\/\//g)).toHaveLength(1);
});

const withEntry = (name: string) => ({ ISOLATION: JSON.stringify({ entry: `build/apps/${name}` }) });

test('a worker inside a web application uses the entry file, and ends its children', async () => {
  const { worker, run } = await site({
    app: 'isolated-web',
    args: ['--port=1'],
    env: withEntry('isolated-worker'),
  });
  const pid = await run(new Heavy({ act: 'pid' }));
  expect(pid).not.toBe(worker.pid);
  worker.signal('SIGTERM');
  await worker.exit();
  expect(isRunning(pid)).toBe(false);
});

test('a web application is never started as a child', async () => {
  const web = await site({ app: 'isolated-web', env: withEntry('isolated-web') });
  expect(await web.worker.exit()).toBe(1);
  const { fixture, push, logged } = await site({ env: withEntry('isolated-web') });
  await push(new Heavy({ act: 'pid' }));
  await logged('worker.child-not-started');
  expect(fixture.lines('boot')).toHaveLength(1);
});
