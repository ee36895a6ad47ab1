// @module-tag no-server
// @module-tag release
// A finding names the class, group, worker, version or queue in which an incident is concentrated, and no other.
import { expect, test, vi } from 'vitest';
import { BROKER, Order, ShortLease } from '../features/steps/support.js';
import { useVirtualTime } from '../support/time.js';
import { range } from '../support/worker/client.js';
import {
  act,
  concernsOf,
  hideAges,
  keepPushing,
  never,
  pagesOf,
  pass,
  RETRIES,
  stage,
} from './incident-stage.js';

useVirtualTime();

const TWICE = { maxAttempts: 2, backoff: 20 };
const fail = () => act('fail');

async function theConcern(staged, cause) {
  const concerns = await concernsOf(staged);
  expect(concerns).toMatchObject([{ cause }]);
  return { ...concerns[0], params: Object.fromEntries(new URLSearchParams(concerns[0].link.query)) };
}

/** Pushes the jobs of ten healthy tenants, and those of "acme". */
async function tenants({ push }, label, options = {}) {
  for (const n of range(10)) await push('0', 10, { group: `tenant-${n}` });
  return push(label, 5, { group: 'acme', ...options });
}

test.each([
  ['fail permanently', {}, {}],
  ['fail permanently, without monitoring', {}, { monitoring: false }],
  ['fail permanently on a broker', {}, BROKER],
  ['wait for their retry', RETRIES, {}],
])('the one tenant whose jobs %s is named', async (_, options, setUp) => {
  const staged = await stage(setUp);
  const [id] = await tenants(staged, 'fail', options);
  await staged.work(8);
  const { message, link, example } = await theConcern(staged, 'failing');
  expect(message).toContain('acme');
  expect(message).not.toContain('tenant-');
  expect(example.error).toContain('ETIMEDOUT');
  expect(await pagesOf(staged)(link.query)).toContain(id);
});

test('the one tenant whose jobs keep deferring is named, although others succeed', async () => {
  const staged = await stage();
  await tenants(staged, 'defer');
  await staged.work(910);
  await staged.push('0', 5);
  await pass(6);
  expect((await theConcern(staged, 'deferring')).message).toContain('acme');
});

test('a sensitive group is in no finding, breakdown or report', async () => {
  const staged = await stage();
  await tenants(staged, 'fail', { group: 'of-s3cret' });
  await staged.push('hang', 1, { group: 'of-s3cret' });
  await staged.work(8);
  const { admin, site } = staged;
  const shown = [await theConcern(staged, 'failing'), await admin.metrics(site.name), await admin.workers()];
  expect(JSON.stringify(shown)).not.toContain('s3cret');
});

test.each([
  ['fail permanently', {}],
  ['succeed elsewhere', { maxAttempts: 9 }],
])('the one worker on which jobs fail is named if they %s', async (_, options) => {
  const staged = await stage();
  await staged.push('1', 30, options);
  await staged.work(0, { name: 'full-disk', plain: () => act('1').then(fail) });
  await staged.work(0, { name: 'fine-1' });
  await staged.work(15, { name: 'fine-2' });
  const { message } = await theConcern(staged, 'failing');
  expect(message).toContain('full-disk');
  expect(message).not.toContain('fine-');
});

test('a version that fails next to the old one leads to its failed jobs', async () => {
  const staged = await stage();
  await staged.push('1', 60);
  for (const name of 'abcd')
    await staged.work(0, { name, appVersion: 'v2', plain: () => act('1').then(fail) });
  await staged.work(12, { concurrency: 8 });
  expect((await theConcern(staged, 'failing')).params).toMatchObject({ version: 'v2', state: 'failed' });
});

test.each([
  [10, true],
  [900, false],
])('if all jobs fail %i seconds after a deploy, naming the version is %s', async (seconds, isNamed) => {
  const staged = await stage();
  await staged.push('0', 30);
  await (await staged.work(20, { name: 'old' })).stop();
  await staged.push('0', 5);
  await (await staged.work(1, { name: 'new', appVersion: 'v2' })).stop();
  await pass(seconds);
  await staged.push('fail', 10);
  await staged.work(7, { name: 'innocent', appVersion: 'v2' });
  const { message } = await theConcern(staged, 'failing');
  expect([message.includes('v2'), message.includes('innocent')]).toEqual([isNamed, false]);
});

test.each([
  ['one job in twelve', 12, true],
  ['one job in twelve, without monitoring', 12, false],
])('a retry that will succeed raises no warning, for %s', async (_, every, monitoring) => {
  const staged = await stage({ monitoring });
  let runs = 0;
  staged.site.plain = () => (runs += 1) <= 120 && runs % every === 0 && fail();
  await staged.push('0', 120, TWICE);
  await staged.work(8);
  expect(await concernsOf(staged)).toEqual([]);
  await pass(20);
  expect(await concernsOf(staged)).toEqual([]);
});

test('the warning of an outage ends when the retries have succeeded', async () => {
  const staged = await stage();
  await staged.push('fail', 5, { maxAttempts: 50, backoff: 1 });
  await staged.work(12);
  await theConcern(staged, 'failing');
  staged.site.plain = () => undefined;
  await pass(7);
  expect(await concernsOf(staged)).toEqual([]);
});

test('a stray permanent failure is a note', async () => {
  const staged = await stage();
  await staged.push('0', 20);
  await staged.push('fail');
  await staged.work(8);
  expect(await staged.admin.findings()).toContainEqual(
    expect.objectContaining({ level: 'ok', cause: 'some-failures' }),
  );
});

test.each([
  ['workers-busy', 8],
  ['slower', 2],
])('%s has the run time now and before', async (cause, count) => {
  const staged = await stage();
  await staged.push('0.02', 30);
  await staged.work(20);
  await keepPushing(staged, 130, '6', count);
  expect((await theConcern(staged, cause)).message).toMatch(/6\.0 s.* 20 ms/);
});

test('a class that has always been slow is no slowdown, and neither is one slow run', async () => {
  const staged = await stage();
  await staged.push('0.02', 20);
  await staged.work(20, { concurrency: 3 });
  await staged.push('30');
  await staged.push('6', 10, {}, Order);
  for (const _ of range(5)) await staged.push('0.02', 3).then(() => pass(10));
  expect(await concernsOf(staged)).toEqual([]);
});

test('a slow worker is named', async () => {
  const staged = await stage();
  await staged.push('0.2', 100);
  await staged.work(0, { name: 'throttled', plain: () => act('3') });
  await staged.work(20);
  const { params, link } = await theConcern(staged, 'slower');
  expect(params).toMatchObject({ worker: 'throttled' });
  // The CLI has no state `all`.
  expect(link.command).not.toContain('--state');
});

test('the queue that takes all slots is named, except to a user who may not see it', async () => {
  const staged = await stage();
  const { name } = staged.site;
  await staged.push('0');
  await staged.push('5', 40, { queue: 'bulk' });
  await staged.work(70, { queues: ['bulk', name] });
  const [{ message }] = (await concernsOf(staged)).filter(({ queue }) => queue === name);
  expect(message).toContain('bulk');
  const page = await pagesOf(staged, { authorize: (_, __, queue) => queue === name })();
  expect([page.includes('warning'), page.includes('bulk')]).toEqual([true, false]);
});

test.each([
  ['a plain job', {}, undefined],
  ['a tracked job', { track: true }, undefined],
  ['a step', {}, Order],
])(
  '%s that deploys keep interrupting is reported until it ends, and no worker looks dead',
  async (_, options, Job) => {
    const staged = await stage();
    const [id] = await staged.push('60', 1, options, Job);
    for (let deploy = 0; deploy < 3; deploy += 1)
      await (await staged.work(10, { shutdownTimeoutSeconds: 1 })).stop();
    await staged.work(30);
    expect((await theConcern(staged, 'restarted')).params).toMatchObject({ id });
    await pass(45);
    expect(await concernsOf(staged)).toEqual([]);
  },
);

test('a run that blocks the event loop past its lease is reported with that time', async () => {
  const staged = await stage();
  const now = performance.now.bind(performance);
  let blockedMs = 0;
  using _ = vi.spyOn(performance, 'now').mockImplementation(() => now() + blockedMs);
  staged.site.code = () => void (blockedMs = 45_500);
  await staged.push('', 1, {}, ShortLease);
  await staged.work(8);
  expect((await theConcern(staged, 'lease-lost')).message).toMatch(/event loop.*45 s/);
});

test('jobs that wait for their ack are not called hung', async () => {
  const staged = await stage();
  await staged.push('0', 20);
  const intercept = (name, call) => (name === 'settle' ? never() : call());
  staged.site.start(staged.site.process({ intercept }), { concurrency: 2 });
  await pass(70);
  await theConcern(staged, 'outside-handler');
});

test.each([
  ['its own slow jobs', undefined],
  ['another queue', 'bulk'],
])('a backlog behind %s is found on a backend that reports no ages', async (_, other) => {
  const staged = await stage();
  const { name } = staged.site;
  hideAges(staged);
  await staged.push('10', 50, { queue: other ?? name });
  await staged.push('0');
  await staged.work(0, { queues: ['bulk', name] });
  await keepPushing(staged, 140, '10', 3);
  const concerns = (await concernsOf(staged)).filter(({ queue }) => queue === name);
  expect(concerns.map(({ cause, otherQueue }) => [cause, otherQueue])).toEqual([['workers-busy', other]]);
});

test('the tenant that floods a queue is named', async () => {
  const staged = await stage();
  await staged.push('10', 15, { group: 'small' });
  await staged.push('10', 80, { group: 'acme' });
  await staged.work(0);
  await keepPushing(staged, 70, '10', 5, { group: 'acme' });
  expect((await theConcern(staged, 'workers-busy')).message).toContain('acme');
});

test('a silent worker is a problem only once it holds no job, because it may be blocked until then', async () => {
  const staged = await stage();
  await staged.push('hang', 5);
  (await staged.work(3)).kill();
  for (const [seconds, level] of [
    [60, 'warning'],
    [400, 'problem'],
  ]) {
    await pass(seconds);
    expect(await staged.admin.diagnose()).toMatchObject([{ cause: 'no-worker', level }]);
  }
});

test('a paused worker is named with its age', async () => {
  const staged = await stage();
  const { worker } = await staged.work(1);
  await worker.change({ queues: [staged.site.name], concurrency: 2, isPaused: true });
  await pass(130);
  const { message } = (await staged.admin.findings()).find(({ cause }) => cause === 'worker-paused');
  expect(message).toContain('2 min');
});

test('while the server rejects writes, a job, a backlog and the page of the workers give its reason', async () => {
  const staged = await stage();
  const [id] = await staged.push('0');
  Object.assign(staged.site.servers.jobs, {
    diagnose: async () => [],
    checkWrites: async () => [{ topic: 'server', level: 'problem', message: 'is full', mend: 'add a disk' }],
  });
  const { reasons } = (await staged.admin.explain(id)).job;
  expect(reasons.map(({ code }) => code)).toEqual(['server', 'next']);
  expect(await staged.admin.diagnose()).toMatchObject([{ cause: 'server', mend: 'add a disk' }]);
  expect(await pagesOf(staged)('?page=workers')).toContain('is full');
});

test('a small tenant among many gets no warning before its first retry, or after that has succeeded', async () => {
  const staged = await stage();
  const load = () => Promise.all(range(30).map((n) => staged.push('0', 4, { group: n })));
  await staged.push('0', 60, { delaySeconds: 9_000 });
  await Promise.all([load(), staged.push('fail', 3, { group: 'acme', ...TWICE })]);
  await staged.work(18);
  expect(await concernsOf(staged)).toEqual([]);
  staged.site.plain = () => undefined;
  await load();
  await pass(10);
  expect(await concernsOf(staged)).toEqual([]);
});

test('a faulty worker is no longer reported once it has stopped, and its jobs have succeeded', async () => {
  const staged = await stage();
  await staged.push('0', 60, { delaySeconds: 9_000 });
  await staged.push('1', 30, { maxAttempts: 50 });
  await staged.work(0);
  await (await staged.work(12, { name: 'faulty', plain: () => act('1').then(fail) })).stop();
  await pass(75);
  expect(await concernsOf(staged)).toEqual([]);
});

test('a partial outage stays reported while its retries are hours away', async () => {
  const staged = await stage();
  await staged.push('0', 20);
  await staged.push('fail', 20, RETRIES);
  await staged.work(80);
  await theConcern(staged, 'failing');
});

test('a finding about two tenants does not offer to retry the whole queue', async () => {
  const staged = await stage();
  await tenants(staged, 'fail');
  await staged.push('fail', 5, { group: 'globex' });
  await staged.work(8);
  const { message, action } = await theConcern(staged, 'failing');
  expect([message.includes('acme'), message.includes('globex'), action]).toEqual([true, true, undefined]);
});

test.each([
  ['one long run', (round) => round === 0 && ['35']],
  ['a tenant with larger jobs', (round) => round > 1 && ['3', 3, { group: 'large' }]],
])('%s makes no worker or class look slow', async (_, extra) => {
  const staged = await stage();
  for (const name of 'abc') await staged.work(0, { name, concurrency: name === 'a' ? 2 : 1 });
  for (const round of range(5)) {
    await staged.push('0.05', 8, { group: 'small' });
    if (extra(round)) await staged.push(...extra(round));
    await pass(10);
  }
  expect(await concernsOf(staged)).toEqual([]);
});

test('a worker with a slow way to the server is named, although this process has a fast one', async () => {
  const staged = await stage();
  const intercept = (name, call) => (name === 'state.write' ? act('4').then(call) : call());
  staged.site.start(staged.site.process({ intercept }), { name: 'far-away' });
  await staged.work(70);
  expect((await theConcern(staged, 'slow-connection')).topic).toContain('far-away');
});

test('a tenant whose jobs hang in most slots is named before there is a backlog', async () => {
  const staged = await stage();
  await staged.push('0', 5);
  await staged.push('hang', 3, { group: 'acme' });
  await staged.work(70, { concurrency: 4 });
  expect((await theConcern(staged, 'hung')).message).toContain('acme');
});
