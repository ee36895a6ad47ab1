import { expect, onTestFinished, test } from 'vitest';
import { QueueAdmin, QueueSchedules } from '../../../lib/api/index.js';
import type { QueueBackend } from '../../../lib/index.js';
import { sleep } from '../../../lib/internal/time.js';
import { commandLine, jsonOf } from '../../cli/support/command-line.js';
import { sqliteStore } from '../../cli/support/sqlite-store.js';
import { newJob } from '../../support/backends/jobs.js';
import { eventually } from '../../support/eventually.js';
import { FeatureFixture, firedBy, memoryServers, wrap } from '../../support/feature-fixture.js';
import { LabelledJob, WorkerFixture } from '../../support/worker/worker-fixture.js';
import { describeOnEachStore } from './stores.js';

const DAILY = { max: 1, perSeconds: 86_400, burst: 1 };
const UNSUPPORTED = { code: 'QUEUE_NOT_ADMINISTRABLE' };
const INVALID = { name: 'InvalidQueueArgumentException' };

const adminOf = (backend: QueueBackend) => new QueueAdmin(new WorkerFixture(backend).queue);
const fill = (backend: QueueBackend, queue: string, length: number) =>
  backend.store(Array.from({ length }, () => newJob({ queue })));

describeOnEachStore('an override', (open, name) => {
  test('reaches a connection without limits, and no queue with a similar name', async () => {
    const { backend, second } = await open({});
    const admin = adminOf(await second());
    const queues = [...'ab'].map((last) => last.padStart(80, 'q'));
    for (const queue of queues) {
      await fill(backend, queue, 5);
      await admin.setLimits(queue, { concurrency: 2 });
    }
    await admin.resetLimits(queues[0]);
    expect(await backend.reserve(queues, 10)).toHaveLength(7);
    expect(await backend.count(queues[1])).toMatchObject({ paused: false, reserved: 2 });
    await admin.resetLimits(queues[1]);
    expect(await backend.reserve(queues, 10)).toHaveLength(3);
  });

  test('reaches a connection that acks and reserves without a break', async () => {
    const { backend, second } = await open({});
    const admin = adminOf(await second());
    await fill(backend, 'mail', 300);
    let items = await backend.reserve(['mail'], 1);
    for (let round = 0; items.length > 0; round += 1) {
      if (round === 3) await admin.setLimits('mail', { rate: DAILY });
      const acked = backend.settle([{ operation: 'ack', receipt: items[0].receipt, followUps: [] }]);
      [items] = await Promise.all([backend.reserve(['mail'], 1), acked, sleep(1)]);
    }
    expect((await backend.count('mail')).ready).toBeGreaterThan(100);
  });

  test.for([['default'], ['other', 'default']].map((queues) => ({ queues })))(
    'lets the end of a job wake a worker of $queues',
    async ({ queues }) => {
      const { backend, second } = await open({});
      await adminOf(await second()).setLimits('default', { concurrency: 1 });
      const fixture = new WorkerFixture(backend);
      let [running, most] = [0, 0];
      fixture.handler = async () => {
        most = Math.max(most, (running += 1));
        await sleep(5);
        running -= 1;
      };
      await fixture.queue.pushMany(Array.from({ length: 40 }, () => new LabelledJob('a')));
      const worker = fixture.worker({ queues, concurrency: 5 });
      const result = worker.run();
      onTestFinished(async () => void (await worker.forceStop().then(() => result)));
      await eventually('all jobs', () => fixture.begun.length === 40);
      expect(most).toBe(1);
    },
  );

  test.runIf(name !== 'memory')('survives deploys that change and remove the configuration', async () => {
    const { backend, second } = await open({ mail: { concurrency: 5 } });
    await fill(backend, 'mail', 9);
    await adminOf(backend).setLimits('mail', { concurrency: 1 });
    expect(await backend.reserve(['mail'], 9)).toHaveLength(1);
    for (const configured of [{ concurrency: 7 }, null]) {
      const deployed = await second(configured ? { mail: configured } : {});
      expect(await deployed.reserve(['mail'], 9)).toEqual([]);
      expect(await adminOf(deployed).limits('mail')).toMatchObject({
        configured,
        limits: { concurrency: 1 },
      });
    }
  });
});

test.for([
  {},
  { perGroup: {} },
  null,
  { concurrency: 0 },
  { concurency: 1 },
  { perGroup: { ordered: false } },
  { perGroup: { concurrency: 2 } },
  { perGroup: { concurrency: null } },
])('setLimits() rejects %j for ordered groups', { tags: ['no-server'] }, async (override) => {
  const { admin } = new FeatureFixture(
    await memoryServers({ limits: { mail: { perGroup: { concurrency: 1, ordered: true } } } }),
  );
  await expect(admin.setLimits('mail', override)).rejects.toMatchObject(INVALID);
  expect(await admin.limits('mail')).toMatchObject({ override: null, pausedGroups: [] });
});

test(
  'clearGroup() deletes nothing without a group, or on a backend of version 0.2.0',
  { tags: ['no-server'] },
  async () => {
    const { jobs } = await memoryServers();
    await fill(jobs, 'mail', 1);
    for (const group of [undefined, null, ''])
      await expect(adminOf(jobs).clearGroup('mail', group)).rejects.toMatchObject(INVALID);
    const admin = adminOf(wrap(jobs, { limitControls: undefined }));
    await expect(admin.clearGroup('mail', 'a')).rejects.toMatchObject(UNSUPPORTED);
    await expect(admin.setLimits('mail', { concurrency: 1 })).rejects.toMatchObject(UNSUPPORTED);
    expect(await admin.limits('mail')).not.toHaveProperty('override');
    expect(await jobs.count('mail')).toMatchObject({ ready: 1 });
  },
);

test(
  'clearGroup() cancels the jobs that wait for a key or block a schedule, only in its group',
  { tags: ['no-server'] },
  async () => {
    let aheadMs = 0;
    const fixture = new FeatureFixture(await memoryServers({ clock: { now: () => Date.now() + aheadMs } }));
    onTestFinished(() => fixture.stop());
    const { queue, admin, connection } = fixture;
    const schedules = new QueueSchedules(queue);
    const job = new LabelledJob('a');
    const ids = [];
    for (const group of 'ab') {
      await queue.push(job, { group, uniqueKey: group });
      await connection.backend.reserve(['default'], 1);
      ids.push(await queue.push(job, { group, uniqueKey: group, onDuplicate: 'replace' }));
      await schedules.upsert(group, { job, everySeconds: 10, overlap: 'skip', group });
    }
    aheadMs = 10_000;
    await firedBy(connection);
    for (const group of 'ab') ids.push((await schedules.get(group)).lastJobId);
    expect(await admin.clearGroup('default', 'a')).toBe(2);
    const states = await Promise.all(ids.map(async (id) => (await queue.job(id).status()).state));
    expect(states).toEqual(['cancelled', 'waiting', 'cancelled', 'waiting']);
  },
);

test(
  'the override of a broker outlasts the stored limits, and cannot be per group',
  { tags: ['no-server'] },
  async () => {
    let now = Date.now();
    const { jobs, state } = await memoryServers({ clock: { now: () => now } });
    const { admin } = new FeatureFixture(
      { jobs: wrap(jobs, { limitStatus: undefined }), state },
      { limits: { mail: {} } },
    );
    await expect(admin.setLimits('mail', { perGroup: { concurrency: 1 } })).rejects.toMatchObject(
      UNSUPPORTED,
    );
    await Promise.all([
      admin.setLimits('mail', { concurrency: 1 }),
      admin.setLimits('mail', { rate: DAILY }),
    ]);
    now += 365 * 86_400_000;
    expect((await admin.limits('mail')).override).toEqual({ concurrency: 1, rate: DAILY });
  },
);

test('the CLI sets, shows and resets limits', { tags: ['no-server'] }, async () => {
  const env = { ...(await sqliteStore()).env, QUEUE_LIMITS: '{"mail":{"concurrency":20}}' };
  const run = (line: string) => jsonOf(line.split(' '), { env });
  await run('limits set --queue=mail --concurrency=5 --rate=100/m --burst=3');
  await run('limits set --queue=mail --group-rate=5/10s --group-concurrency=none');
  for (const flag of ['--json', '--rate=5', '--rate=5/0s', '--concurrency=0', '--burst=2'])
    expect((await commandLine(['limits', 'set', '--queue=mail', flag], { env })).code).not.toBe(0);
  const override = {
    concurrency: 5,
    rate: { max: 100, perSeconds: 60, burst: 3 },
    perGroup: { concurrency: null, rate: { max: 5, perSeconds: 10 } },
  };
  expect((await run('limits show')).json).toMatchObject({
    queues: [{ queue: 'mail', configured: { concurrency: 20 }, override }],
  });
  expect((await commandLine(['stats', '--queue=mail'], { env })).out).toMatch(/\b5\b.*\b20\b/);
  expect((await run('limits reset --queue=mail')).json).toMatchObject({
    queues: [{ limits: { concurrency: 20 }, override: null }],
  });
});

test('the CLI pauses, clears and resumes one group', { tags: ['no-server'] }, async () => {
  const { env, backend } = await sqliteStore();
  await backend.store([...'aab'].map((group) => ({ ...newJob({ queue: 'mail' }), group })));
  const argv = (line: string) => [...line.split(' '), '--queue=mail'];
  const run = async (line: string) => (await jsonOf(argv(line), { env })).json;
  await run('pause --group=a');
  for (const flags of [
    '--group=a',
    '--group= --force',
    '--group --force',
    '--group=a --group=b --force',
    '--group=a --state=ready --force',
  ])
    expect((await commandLine(argv(`clear ${flags}`), { env })).code).not.toBe(0);
  expect(await run('clear --group=a --force')).toMatchObject({ group: 'a', cleared: [{ removed: 2 }] });
  expect(await run('stats')).toMatchObject({
    queues: [{ ready: 1, paused: false, limitStatus: { pausedGroups: ['a'] } }],
  });
  await run('resume --group=a');
  expect(await run('limits show')).toMatchObject({ queues: [{ pausedGroups: [] }] });
});
