// @module-tag no-server
// @module-tag release
// Each workload here waits by design, and gets a note. Its twin looks alike, but needs attention.
import { describe, expect, test } from 'vitest';
import { DeferJobException, defineJob } from '../../lib/index.js';
import { useVirtualTime } from '../support/time.js';
import { range } from '../support/worker/client.js';
import { LabelledJob } from '../support/worker/worker-fixture.js';
import { keepPushing, never, pass, stage } from './incident-stage.js';

useVirtualTime();

/** The findings about queues and workers, including the notes. */
const levelsOf = async ({ admin }) =>
  (await admin.findings({ observeSeconds: 0.2 }))
    .filter(({ link }) => link)
    .map(({ cause, level }) => `${cause}: ${level}`);

describe('a growing backlog behind a limit', () => {
  const MAIL = { queue: 'mail' };
  const PER_GROUP = { perGroup: { concurrency: 2 } };

  /** Each large tenant pushes faster than its jobs run, next to a small tenant. */
  async function importing({
    limits = PER_GROUP,
    tenants = ['big'],
    label = '5',
    slots = 10,
    rounds = 10,
  } = {}) {
    const staged = await stage({ limits: { mail: limits } });
    for (const group of tenants) await staged.push(label, 100, { ...MAIL, group });
    await staged.work(0, { queues: ['mail'], concurrency: slots });
    for (const _ of range(rounds)) {
      for (const group of tenants) await staged.push(label, 10, { ...MAIL, group });
      await keepPushing(staged, 10, '0', 1, { ...MAIL, group: 'small' });
    }
    return staged;
  }

  test.each([
    ['concurrency', PER_GROUP],
    ['rate', { perGroup: { rate: { max: 1, perSeconds: 3 } } }],
  ])('is a note if one tenant waits for its own %s', async (_, limits) => {
    expect(await levelsOf(await importing({ limits }))).toEqual(['limit: ok']);
  });

  test.each([
    ['the limit is for the whole queue', { limits: { concurrency: 2 } }],
    ['many tenants are behind', { tenants: [...'abcde'], slots: 20 }],
    ['the tenant leaves no slot for others', { slots: 2 }],
    ["the tenant's jobs hang", { label: 'hang' }],
  ])('is a warning if %s', async (_, options) => {
    expect(await levelsOf(await importing(options))).toContain('limit: warning');
  });

  test('is a warning if an override has lowered the limit', async () => {
    const staged = await importing();
    await staged.admin.setLimits('mail', { perGroup: { concurrency: 1 } });
    await pass(6);
    expect(await levelsOf(staged)).toEqual(['limit: warning']);
  });

  test('is a warning once the tenant has waited for an hour', async () => {
    const staged = await importing({ label: '50' });
    expect(await levelsOf(staged)).toEqual(['limit: ok']);
    for (const _ of range(60)) await staged.push('50', 5, { ...MAIL, group: 'big' }).then(() => pass(60));
    expect(await levelsOf(staged)).toEqual(['limit: warning']);
  });
});

describe('a class that only some workers have', () => {
  const Receipt = defineJob('Receipt');
  const [OLD, NEW] = [[LabelledJob], [LabelledJob, Receipt]];

  /** A worker with the class has a long job in its only slot, so that the others get the jobs of the queue. */
  async function start({ site, push }, appVersion, jobs) {
    const process = site.process({ appVersion, jobs });
    process.handler = never;
    if (jobs === NEW) await push('long', 1, { queue: 'other' });
    const queues = jobs === NEW ? ['other', site.name] : [site.name];
    const worker = process.worker({ queues, name: 'worker', concurrency: 1, shutdownTimeoutSeconds: 1 });
    const run = worker.run();
    await pass(2);
    return { stop: () => (worker.stop(), run) };
  }

  async function postpone({ queue, here }) {
    await queue.push(new Receipt({}), here);
    await pass(8);
  }

  test('is a note during a rolling deploy, and nothing after it', async () => {
    const staged = await stage();
    const old = await start(staged, '1', OLD);
    await start(staged, '2', NEW);
    await postpone(staged);
    expect(await levelsOf(staged)).toEqual(['unknown-class: ok']);
    await old.stop();
    expect(await levelsOf(staged)).toEqual([]);
  });

  test('is nothing if the last old worker has not yet reported what it postponed', async () => {
    const staged = await stage();
    const unreported = staged.site.process({ jobs: OLD, monitoring: false });
    const old = unreported.worker({ queues: [staged.site.name] });
    const run = old.run();
    await start(staged, '2', NEW);
    await postpone(staged);
    await (old.stop(), run);
    expect(await levelsOf(staged)).toEqual([]);
  });

  test('is a warning if the deploy does not finish', async () => {
    const staged = await stage();
    await start(staged, '1', OLD);
    await start(staged, '2', NEW);
    await pass(600);
    await postpone(staged);
    expect(await levelsOf(staged)).toContain('unknown-class: warning');
  });

  test('is a warning if the newer workers lack it', async () => {
    const staged = await stage();
    await start(staged, '1', NEW);
    await start(staged, '2', OLD);
    await postpone(staged);
    expect(await levelsOf(staged)).toEqual(['unknown-class: warning']);
  });

  test('is a warning and then a problem if a deploy does not bring it', async () => {
    const staged = await stage();
    await start(staged, '1', OLD);
    await start(staged, '2', OLD);
    await postpone(staged);
    expect(await levelsOf(staged)).toEqual(['unknown-class: warning']);
    await pass(60);
    expect(await levelsOf(staged)).toEqual(['unknown-class: problem']);
  });
});

test.each([
  ['are at most a note if they end after four minutes', 240, []],
  ['are a warning if they never end', Infinity, ['deferring: warning']],
])('jobs that poll by deferring themselves %s', async (_, seconds, expected) => {
  const staged = await stage();
  staged.site.plain = (pushedAt) => {
    if (Date.now() < Number(pushedAt) + seconds * 1_000) throw new DeferJobException(10);
  };
  await staged.work(0);
  for (const minute of range(16)) {
    await staged.push(String(Date.now()), minute === 0 ? 3 : 1);
    await pass(minute === 3 ? 30 : 62);
    if (minute === 3) expect(await levelsOf(staged)).toEqual(['deferring: ok']);
  }
  expect(await levelsOf(staged)).toEqual(expected);
});
