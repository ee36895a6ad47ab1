// @module-tag no-server
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, test } from 'vitest';
import { waitFor } from '../../support/eventually.js';
import {
  Bounded,
  Heavy,
  isRunning,
  Patient,
  Plain,
  RELEASE,
  site,
  Successor,
  Timed,
  TooBounded,
  untilEnded,
} from './site.js';

const secret = 'hunter2-token';

test(
  'a job that blocks for three leases runs once, and delays neither other jobs nor /live',
  RELEASE,
  async () => {
    const { fixture, push, run, logged } = await site({ leaseSeconds: 2, args: ['--health-port=0'] });
    const job = await push(new Heavy({ act: 'block' }));
    await fixture.seen('start');
    await sleep(6_500);
    await run(new Plain({ act: 'pid' }));
    expect((await fetch(`http://127.0.0.1:${(await logged('worker.health')).port}/live`)).status).toBe(200);
    fixture.letGo();
    await job.result();
    expect(fixture.lines('start')).toMatchObject([{ act: 'block', attempt: 1 }, { act: 'pid' }]);
  },
);

describe('an endless loop, with the programs that it has started,', () => {
  const env = { ISOLATION: '{"maxProcesses":2}' };

  test('is killed after its timeout, before its next attempt', RELEASE, async () => {
    const { fixture, failureOf } = await site({ env });
    const failure = failureOf(new Timed({ act: 'loop' }), { maxAttempts: 2 });
    const [first] = await fixture.seen('program', 2);
    expect([first.pid, first.program].filter(isRunning)).toEqual([]);
    expect(await failure).toMatchObject({ code: 'JOB_TIMEOUT', status: { attempts: 2 } });
  });

  test('is killed before the next job of its key', RELEASE, async () => {
    const { fixture, push, run } = await site({ env });
    await push(new Timed({ act: 'loop' }), { uniqueKey: 'a' });
    const [{ pid }] = await fixture.seen('program');
    await run(new Successor({ act: 'pid' }), { uniqueKey: 'a', onDuplicate: 'replace' });
    expect(isRunning(pid)).toBe(false);
  });

  async function looping(options = {}) {
    const opened = await site(options);
    const job = await opened.push(new Heavy({ act: 'loop' }));
    const [{ pid, program }] = await opened.fixture.seen('program');
    return {
      ...opened,
      job,
      ended: (ms?: number) => Promise.all([untilEnded(pid, ms), untilEnded(program, ms)]),
    };
  }

  test('is killed after a cancellation', RELEASE, async () => {
    const { job, ended, logged } = await looping();
    await job.cancel();
    await ended();
    expect(await logged('job.cancelled')).toMatchObject({ id: job.id });
  });

  test('is killed after a lost lease, without the whole grace', RELEASE, async () => {
    const { fixture, job, ended, logged } = await looping({
      leaseSeconds: 2,
      env: { QUEUE_TIMEOUT_GRACE: '600' },
    });
    await fixture.execute('delete from kinetis_queue_jobs');
    await ended();
    expect(await logged('job.lease-lost')).toMatchObject({ id: job.id });
  });

  test('is killed and requeued by a forced stop', RELEASE, async () => {
    const { worker, queue, ended } = await looping({
      args: ['--shutdown-timeout=0'],
      env: { QUEUE_TIMEOUT_GRACE: '600' },
    });
    worker.signal('SIGTERM');
    expect(await worker.exit()).toBe(1);
    await ended(0);
    expect(await queue.counts('heavy')).toMatchObject({ ready: 1, failed: 0 });
  });

  test('ends within two seconds when its worker is killed', RELEASE, async () => {
    const { worker, ended } = await looping();
    await worker.kill();
    await expect(ended(2_000)).resolves.toBeDefined();
  });
});

test('work that a handler leaves behind at its timeout ends before the attempt does', RELEASE, async () => {
  const { fixture, failureOf } = await site();
  expect(await failureOf(new Timed({ act: 'obey' }))).toMatchObject({ code: 'JOB_TIMEOUT' });
  expect(isRunning(fixture.lines('start')[0].pid)).toBe(false);
});

test.each([
  ['exceeds its memory', Bounded, 'program+buffers', {}],
  ['runs out of heap', Heavy, 'program+heap', { NODE_OPTIONS: '--max-old-space-size=128' }],
  ['has a segmentation fault', Heavy, 'program+segfault', {}],
  ['exits', Heavy, 'program+exit', {}],
  ['is no longer needed', Heavy, 'program', { ISOLATION: '{"idleSeconds":0.1}' }],
])('a program in another process group ends with a child that %s', RELEASE, async (_, Class, act, env) => {
  const { fixture, push } = await site({ env });
  await push(new Class({ act }));
  const [{ program }] = await fixture.seen('program');
  await expect(untilEnded(program)).resolves.toBeDefined();
});

test('the last lines of a job outlive its crash', RELEASE, async () => {
  const { worker, push } = await site();
  const job = await push(new Heavy({ act: 'logAndCrash' }));
  await expect(job.result()).rejects.toThrow('SIGKILL');
  expect((await job.details())!.log.lines.at(-1)).toMatchObject({ text: 'line 20' });
  await waitFor('the last printed line', () => worker.output.includes('printed 20000\n'));
});

describe('a crash fails only its attempt', () => {
  async function check(job, reason, env = {}) {
    const { fixture, worker, push, failureOf, logged } = await site({ env: { SHUTDOWN_HOOKS: '1', ...env } });
    const neighbour = await push(new Plain({ act: 'hold' }));
    const failure = await failureOf(job, { maxAttempts: 2, backoff: 0.1 });
    expect(failure).toMatchObject({ code: 'JOB_CRASHED', reason, status: { attempts: 2 } });
    expect(await logged('job.threw')).toMatchObject({ delaySeconds: 0.1 });
    fixture.letGo();
    await neighbour.result();
    expect(worker.output).not.toContain(secret);
  }

  test('after too many buffers', RELEASE, () => check(new Bounded({ act: 'buffers' }), 'memory'));
  test('after too many objects', RELEASE, () => check(new Bounded({ act: 'heap' }), 'memory'));
  test('with a limit below the size of the application', RELEASE, () =>
    check(new TooBounded({ act: 'pid' }), 'memory'),
  );
  test("at Node's heap limit", RELEASE, () =>
    check(new Heavy({ act: 'heap' }), 'heap', { NODE_OPTIONS: '--max-old-space-size=128' }),
  );
  test('after a segmentation fault', RELEASE, () => check(new Heavy({ act: 'segfault' }), 'signal'));
  test('after process.exit()', RELEASE, () => check(new Heavy({ act: 'exit' }), 'exit'));
  test('after an unhandled rejection', RELEASE, () =>
    check(new Heavy({ act: 'reject', secret }), 'unhandled-rejection'),
  );
  test('after an uncaught exception', RELEASE, () =>
    check(new Heavy({ act: 'throwInTimer' }), 'uncaught-exception'),
  );
});

describe('in a reused child', RELEASE, () => {
  const LATE = ['leaveRejection', 'echo+leaveRejection', 'echo+leaveTimer', 'leavePromise'];

  test.each(LATE)('%s is logged, and the child is replaced after its current job', async (act) => {
    const { fixture, worker, push, run, logged } = await site();
    const culprit = await push(new Heavy({ act, secret }));
    const [{ pid }] = await fixture.seen('end');
    expect(await run(new Heavy({ act: 'pid' }))).toBe(pid);
    expect(await logged('job.late-error')).toMatchObject({ id: culprit.id });
    expect(await run(new Heavy({ act: 'pid' }))).not.toBe(pid);
    expect(worker.output).not.toContain(secret);
  });

  test.each([
    ['leaveException', Timed],
    ['leaveExit', Timed],
    ['leaveLoop', Timed],
    ['leaveLoop', Heavy],
    ['leak', Bounded],
  ])('%s of an earlier job costs the next one neither an attempt nor its timeout (%#)', async (act, Next) => {
    const { fixture, worker, run } = await site();
    await run(new Heavy({ act, secret }));
    const [{ pid }] = await fixture.seen(act === 'leaveLoop' ? 'looping' : 'end');
    expect(await run(new Next({ act: 'pid' }))).not.toBe(pid);
    expect(worker.output).not.toContain(secret);
  });

  test("a job that is busy in the callback of an earlier job's connection runs once", async () => {
    const { fixture, run } = await site();
    for (const act of ['echo', 'blockInEcho']) await run(new Heavy({ act }));
    expect(fixture.lines('start')).toHaveLength(2);
  });

  test("a rejection in the callback of an earlier job's connection is not blamed on that job", async () => {
    const { worker, run, failureOf } = await site();
    await run(new Heavy({ act: 'echo' }));
    expect(await failureOf(new Heavy({ act: 'rejectInEcho', secret }))).toMatchObject({
      reason: 'unhandled-rejection',
    });
    expect(worker.hasLogged('job.late-error')).toBe(false);
    expect(worker.output).not.toContain(secret);
  });

  test.each([
    ['leakBuffer', Bounded, {}],
    ['leakObjects', Heavy, { NODE_OPTIONS: '--max-old-space-size=160' }],
  ])('jobs that %s start once each', async (act, Leaky, env) => {
    const { fixture, run, logged } = await site({ env });
    await Promise.all(Array.from({ length: 10 }, () => run(new Leaky({ act }))));
    expect(fixture.lines('start')).toHaveLength(10);
    expect(fixture.lines('boot').length).toBeLessThan(7);
    await logged('worker.child-retired');
  });

  test('the check of the memory after a job does not count towards its timeout', async () => {
    const { run, logged } = await site({ env: { NODE_OPTIONS: '--max-old-space-size=128' } });
    await run(new Patient({ act: 'slowCollection+leakObjects+leakObjects+leakObjects' }));
    expect(await logged('worker.child-retired')).toMatchObject({ job: 'Patient' });
  });

  test('jobs that leave only garbage keep their child', async () => {
    const { fixture, run } = await site();
    for (let count = 0; count < 5; count += 1) await run(new Bounded({ act: 'garbage' }));
    expect(new Set(fixture.lines('start').map(({ pid }) => pid)).size).toBe(1);
  });

  test('a job that crashes runs only once more', async () => {
    const { fixture, run, failureOf } = await site();
    await run(new Heavy({ act: 'pid' }));
    expect(await failureOf(new Heavy({ act: 'exit' }))).toMatchObject({
      reason: 'exit',
      status: { attempts: 1 },
    });
    expect(fixture.lines('start').map(({ act }) => act)).toEqual(['pid', 'exit', 'exit']);
  });
});
