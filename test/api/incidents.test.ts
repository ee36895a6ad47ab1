// @module-tag no-server
// @module-tag release
// Each incident lets workers run for a long virtual time.
// Stages incidents in virtual time. Each must be on the overview, with a link that leads to one of its jobs.
import { expect, test } from 'vitest';
import { ConnectionFailed, defineJob } from '../../lib/index.js';
import { owingJob } from '../support/stuck-steps.js';
import { useVirtualTime } from '../support/time.js';
import { range } from '../support/worker/client.js';
import { LabelledJob } from '../support/worker/worker-fixture.js';
import { BROKER, Order } from '../features/steps/support.js';
import { act, concernsOf, keepPushing, pagesOf, pass, RETRIES, stage, working } from './incident-stage.js';

useVirtualTime();

const scheduled =
  (label, seconds, overlap = 'skip') =>
  async ({ work, admin }) => {
    await work(seconds, {}, { overlap, job: () => new LabelledJob(label) });
    return (await admin.schedules.get('import')).recentRuns.map(({ id }) => id);
  };

const crash =
  (runSeconds, laterSeconds) =>
  async ({ push, work }) => {
    const { kill } = await work(3.2);
    const ids = await push('hang');
    await pass(runSeconds);
    kill();
    await work(laterSeconds);
    return ids;
  };

const renamed = async ({ queue, here, work }) => {
  const id = await queue.push(new (defineJob('OldName'))({}), here);
  await work(10);
  return [id];
};

const OFF = { monitoring: false };

const INCIDENTS = [
  ['every job fails after a deploy', 'failing', working(10, ['fail', 20])],
  ['every job fails, without monitoring', 'failing', working(5, ['fail', 20]), OFF],
  [
    'the only job of the night has failed',
    'failing',
    async (s) => {
      const ids = await s.push('fail');
      await (await s.work(1)).stop();
      await pass(6 * 3_600);
      return ids;
    },
  ],
  [
    'one class fails among many jobs that succeed',
    'failing',
    working(10, ['0', 200], ['fail', 5, {}, Order]),
  ],
  [
    'jobs begin to fail after a burst of successes',
    'failing',
    async (s) => {
      await working(70, ['0', 200])(s);
      return working(10, ['fail', 5])(s);
    },
  ],
  [
    'failing steps wait behind many healthy jobs',
    'failing',
    async (s) => {
      await working(10, ['wait', 55, {}, Order])(s);
      return working(700, ['fail', 5, RETRIES, Order])(s);
    },
  ],
  ['plain jobs wait for their retry', 'failing', working(10, ['fail', 20, RETRIES])],
  [
    'tracked jobs have waited for their retry for a while',
    'failing',
    working(700, ['fail', 20, { ...RETRIES, track: true }]),
  ],
  ['steps throw', 'failing', working(10, ['fail', 20, RETRIES, Order])],
  ['steps throw, without monitoring', 'failing', working(5, ['fail', 20, RETRIES, Order]), OFF],
  ['steps throw on a broker', 'failing', working(10, ['fail', 20, RETRIES, Order]), BROKER],
  ['no worker has the class', 'unknown-class', renamed],
  ['no worker has the class, without monitoring', 'unknown-class', renamed, OFF],
  ['jobs keep deferring', 'deferring', working(910, ['defer', 5])],
  ['steps keep deferring', 'deferring', working(910, ['defer', 5, {}, Order])],
  ['every slot hangs', 'hung', working(70, ['0', 5], ['hang', 5])],
  ['every slot hangs, in a new queue', 'workers-busy', working(70, ['hang', 5])],
  ['one job hangs', 'hung', working(310, ['hang'], ['0', 5])],
  ['a worker has died with its job', 'stalled', crash(3, 60)],
  ['a job has killed its worker at once', 'stalled', crash(0.1, 60)],
  ['no worker runs', 'no-worker', ({ push }) => push('0').then((ids) => pass(60).then(() => ids))],
  [
    'the workers watch only other queues',
    'no-worker',
    async ({ push, work }) => {
      const ids = await push('0');
      await work(62, { queues: ['other'] });
      return ids;
    },
  ],
  [
    'a job pushes itself twice',
    'workers-busy',
    async ({ push, work }) => {
      const ids = await push('5');
      await work(200, { plain: (label) => act(label).then(async () => ids.push(...(await push(label, 2)))) });
      return ids;
    },
  ],
  [
    'no worker pushes a debounced job',
    'no-worker',
    async ({ queue, here }) => {
      const id = await queue.push(new LabelledJob('0'), { ...here, debounce: { key: 'a', seconds: 1 } });
      await pass(70);
      return [id];
    },
  ],
  [
    'the workers are behind',
    'workers-busy',
    (s) => working(0, ['10', 40])(s).then(() => keepPushing(s, 80, '10', 4)),
  ],
  ['the queue is paused', 'paused', (s) => s.admin.pause(s.site.name).then(() => working(1, ['0'])(s))],
  [
    'a tenant is paused',
    'limit',
    (s) => s.admin.pauseGroup(s.site.name, 'a').then(() => working(70, ['0', 3, { group: 'a' }])(s)),
  ],
  ['a hung job blocks a schedule', 'schedule-blocked', scheduled('hang', 40)],
  ['a hung job has blocked a schedule for long', 'schedule-blocked', scheduled('hang', 320)],
  ['the jobs of a schedule fail', 'schedule-failing', scheduled('fail', 10)],
  [
    'the fleet of a schedule is at zero, and another one runs',
    'schedule-overdue',
    async ({ work, admin }) => {
      await (await work(3, {}, { job: () => new LabelledJob('0') })).stop();
      await work(80, { queues: ['other'] });
      return [(await admin.schedules.get('import')).lastJobId];
    },
  ],
  [
    'a flow has failed',
    'batch-failed',
    async ({ queue, here, work, push }) => {
      await push('0');
      const flow = await queue.flow({
        a: { job: new LabelledJob('fail'), ...here },
        b: { job: new LabelledJob('0'), after: ['a'], ...here },
      });
      await work(10);
      return Object.values(flow.ids);
    },
  ],
  ['an undo is stuck', 'undo-owed', async ({ site }) => [(await owingJob(site, 'cancelled')).id]],
];

const HEALTHY = [
  ['an idle worker', working(30)],
  ['a fleet at zero with delayed jobs', ({ push }) => push('0', 5, { delaySeconds: 600 })],
  [
    'failures that were retried with success',
    async (s) => {
      await working(10, ['fail', 10])(s);
      s.site.plain = () => undefined;
      await s.admin.failed.retryAll();
      await pass(130);
    },
  ],
  [
    'a long job that reports its progress',
    (s) => {
      s.site.code = async (_steps, _label, delivery) => {
        for (const part of range(20)) await act('30').then(() => delivery.progress(part));
      };
      return working(320, ['long', 1, {}, Order])(s);
    },
  ],
  [
    'steps that succeeded on their retry, in jobs that now wait',
    (s) => {
      s.site.code = async (steps) => {
        await steps.run('charge', ({ attempt }) => act(attempt === 1 ? 'fail' : '0'));
        await steps.waitFor('approval');
      };
      return working(20, ['flaky', 10, { maxAttempts: 2 }, Order])(s);
    },
  ],
  ['a burst of jobs', working(20, ['1', 100])],
  ['a few failures among many jobs', working(10, ['0', 200], ['fail', 3], ['fail', 3, RETRIES])],
  ['jobs that wait for a signal', working(120, ['wait', 10, {}, Order])],
  [
    'a job that is as slow as its predecessors',
    async (s) => {
      await working(401, ['400'])(s);
      await working(350, ['400'])(s);
    },
  ],
  ['a schedule that skips a due time now and then', scheduled('3', 70)],
  [
    'a deploy that deletes a schedule',
    async ({ work, admin }) => {
      await (await work(3, {}, { job: () => new LabelledJob('0') })).stop();
      await work(80);
      expect(await admin.schedules.get('import')).toMatchObject({ retired: true });
    },
  ],
  ['a job that another worker has taken over', crash(3, 110)],
];

test.each(INCIDENTS)('when %s, the cause is %s', async (_, expected, happen, options = undefined) => {
  const staged = await stage(options);
  const ids = await happen(staged);
  const open = pagesOf(staged);
  const [concerns, overview] = await Promise.all([concernsOf(staged), open()]);
  expect(concerns.map(({ cause }) => cause)).toEqual([expected]);
  for (const { mend, link, cause, example } of concerns) {
    expect(mend).toBeTruthy();
    expect(overview.split('</section>')[0]).toContain(link.query);
    const page = await open(link.query);
    expect(ids.some((id) => page.includes(id))).toBe(true);
    if (cause === 'stalled') expect(page).toContain('stalled');
    if (cause === 'failing') for (const text of [example.error, page]) expect(text).toContain('ETIMEDOUT');
    expect(overview + page).not.toContain('s3cret');
  }
});

test.each(HEALTHY)('nothing is raised for %s', async (_, happen) => {
  const staged = await stage();
  await happen(staged);
  expect(await concernsOf(staged)).toEqual([]);
});

test.each([true, false])(
  'a postponed job is reported when it has just become due, but not long after (monitoring: %s)',
  async (monitoring) => {
    const staged = await stage({ monitoring });
    const causes = async () => (await concernsOf(staged)).map(({ cause }) => cause);
    await staged.queue.push(new (defineJob('OldName'))({}), staged.here);
    await (await staged.work(0.5)).stop();
    await pass(3);
    expect(await causes()).toContain('unknown-class');
    await pass(70);
    expect(await causes()).toEqual(['no-worker']);
  },
);

test('an outage of the state store is a finding, and hides no backlog', async () => {
  const { site, push } = await stage();
  await push('0');
  await pass(70);
  const cutOff = site.process({
    intercept: (name, call) =>
      name.startsWith('state.') ? Promise.reject(new ConnectionFailed('db.internal')) : call(),
  });
  expect((await concernsOf(cutOff)).map(({ cause }) => cause).sort()).toEqual(['no-worker', 'unchecked']);
  expect(await pagesOf(cutOff)()).not.toMatch(/db\.internal|badge good/);
});

test('a finding about one queue does not hide what was not checked', async () => {
  const { admin, site, push } = await stage({ monitoring: false });
  await push('0');
  await admin.pause(site.name);
  const causes = (await admin.findings()).map(({ cause }) => cause);
  expect(causes).toEqual(expect.arrayContaining(['paused', 'partly-checked']));
});

test('an overview that is opened again does not show its old diagnosis', async () => {
  const staged = await stage();
  const open = pagesOf(staged);
  await open();
  await staged.push('0');
  await pass(70);
  expect(await open()).not.toContain('badge good');
});

test('retrying jobs are listed while the state store is down', async () => {
  const staged = await stage();
  await working(5, ['fail', 3, { ...RETRIES, backoff: 10, track: true }], ['hang', 2])(staged);
  await pass(10);
  const { admin } = staged.site.process({
    intercept: (name, call) =>
      name.startsWith('state.') ? Promise.reject(new ConnectionFailed('down')) : call(),
  });
  expect(
    (await admin.search({ queues: [staged.site.name], states: ['ready'], text: 'labelled' })).jobs,
  ).toHaveLength(3);
});

test('cleared counts do not return from the report of a worker', async () => {
  const staged = await stage();
  await working(12, ['0', 8])(staged);
  await staged.admin.clearMetrics(staged.site.name);
  expect((await staged.admin.metrics(staged.site.name)).total.succeeded).toBe(0);
});

test('workers that die one after another are a problem, also without a stalled job', async () => {
  const staged = await stage();
  for (const _ of range(3)) (await staged.work(3)).kill();
  await staged.work(60);
  expect(await concernsOf(staged)).toMatchObject([{ cause: 'silent-worker', level: 'problem' }]);
});

test("a flow's page says what its stuck job waits for", async () => {
  const staged = await stage();
  const { id } = await staged.queue.flow({ a: { job: new Order('wait'), ...staged.here } });
  await staged.work(3);
  expect(await pagesOf(staged)(`?page=batch&id=${id}`)).toMatch(/parked.*approval/s);
});

test('the job of a dead worker is stalled on every page', async () => {
  const staged = await stage();
  const [id] = await crash(3, 20)(staged);
  for (const page of ['workers', 'search', `job&id=${id}`])
    expect(await pagesOf(staged)(`?page=${page}`)).toContain('stalled');
});

test.each([
  ['plain jobs', {}, LabelledJob, 0],
  ['tracked jobs', { track: true }, LabelledJob, 4],
  ['steps', {}, Order, 4],
])(
  'the failed attempts of %s are counted once and soon, and their error is found',
  async (_, options, Job, found) => {
    const { work, push, admin, site } = await stage();
    const worker = await work(20);
    await push('fail', 4, { ...RETRIES, ...options }, Job);
    for (const seconds of [7, ...range(25).fill(3)]) {
      await pass(seconds);
      expect((await admin.metrics(site.name)).total.retried).toBe(4);
    }
    await worker.stop();
    const page = await admin.search({ error: 'etimedout' });
    expect([page.jobs.length, JSON.stringify(page).includes('ETIMEDOUT')]).toEqual([found, true]);
  },
);

test('a chart moves within 15 seconds, and its axis reaches the values of its legend', async () => {
  const staged = await stage();
  const open = () => pagesOf(staged)(`?page=queue&queue=${staged.site.name}`);
  await working(75, ['0', 3], ['58'])(staged);
  await staged.push('0', 5);
  await pass(12);
  const [attempts, , , runTime] = (await open()).split('<figure').slice(1);
  expect(attempts).toContain('succeeded 9');
  expect(attempts.match(/ 100v-/g).length).toBeGreaterThan(2);
  const [, legend, axis] = /p99 (\d+) s.*?y-axis"><span>(\d+) s/s.exec(runTime);
  expect(Number(axis)).toBeGreaterThanOrEqual(Number(legend));
});

test('the stack of a job whose step has failed leads to the code of that step', async () => {
  const staged = await stage();
  const [id] = await working(3, ['fail', 1, {}, Order])(staged);
  const { stack } = (await staged.admin.explain(id)).job.failure;
  expect([stack.includes('at act '), stack.includes('s3cret')]).toEqual([true, false]);
});
