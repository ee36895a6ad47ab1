// @module-tag no-server
import { describe, expect, test } from 'vitest';
import { checkedBacklogs } from '../../lib/api/findings/index.js';
import { timed } from '../../lib/contract/request-timing.js';
import { Dashboard } from '../../lib/dashboard/handler.js';
import { dashboardSettings } from '../../lib/dashboard/options.js';
import { QueueHealthIndicator } from '../../lib/health/queue-health.indicator.js';
import { sleep } from '../../lib/internal/time.js';
import { FeatureFixture, memoryServers } from '../support/feature-fixture.js';
import { blockEventLoop, passInSteps, useVirtualTime } from '../support/time.js';
import { LabelledJob } from '../support/worker/worker-fixture.js';

const OK = { status: 'ok', ms: 1 };
const LOCKED = { status: 'locked', message: 'has a lock. It is held by pid 4711', mend: 'end it' };
const FULL = { status: 'rejecting', only: 'new-connections', message: 'is full', mend: 'raise it' };
const ROW_LOCK = { read: OK, write: OK, lock: LOCKED };
const OLD_TRANSACTION = { read: OK, write: OK, oldestTransaction: { seconds: 900, owner: 'x' } };
const never = () => new Promise(() => undefined);
const reporting = (report) => ({ diagnose: async () => [], checkServer: async () => report });

async function after(seconds, result) {
  await passInSteps(seconds, 100);
  return result;
}

/** A job waits, and no worker runs. `jobs` and `state` are added to the two backends. */
async function stage({ jobs = {}, state = {}, intercept = undefined, dashboard = { allowAnonymous: true } }) {
  const servers = { jobs: (await memoryServers()).jobs, state: (await memoryServers()).state };
  Object.assign(servers.jobs, jobs);
  Object.assign(servers.state, state);
  await after(1, new FeatureFixture(servers).queue.push(new LabelledJob('a')));
  await passInSteps(70, 10_000);
  const { admin, queue, connection } = new FeatureFixture(servers, { monitoring: true, intercept });
  const pages = new Dashboard([queue], dashboardSettings(dashboard), { warn() {} });
  return {
    admin,
    connection,
    health: new QueueHealthIndicator({ get: () => ({ get: () => connection }) }),
    overview: async () => (await after(3, pages.handle({ url: '', headers: {} }))).body,
    causes: async () =>
      (await after(40, admin.findings())).map(({ cause }) => cause).filter((cause) => cause !== 'checked'),
  };
}

describe('in virtual time', () => {
  useVirtualTime();

  test.each([
    ['the servers work', {}, ['no-worker']],
    ['writes are locked', { jobs: reporting({ read: OK, write: LOCKED }) }, ['locked', 'partly-checked']],
    [
      'the state store is locked',
      { state: reporting({ read: OK, write: LOCKED }) },
      ['locked', 'partly-checked'],
    ],
    ['the server is silent', { intercept: never }, ['unchecked', 'unchecked', 'partly-checked']],
    ['a probe never ends', { jobs: reporting(never()) }, ['unchecked', 'partly-checked']],
    [
      'only a later check hangs',
      { intercept: (name, call) => (name === 'queues' ? never() : call()) },
      ['unchecked'],
    ],
    [
      'the server is slow',
      { intercept: (name, call) => (name.startsWith('state.') ? call() : sleep(900).then(call)) },
      ['slow-server', 'partly-checked', 'no-worker'],
    ],
    [
      'the account may only read',
      { jobs: reporting({ read: OK, write: { status: 'skipped', reason: 'x' } }) },
      ['partly-checked', 'no-worker'],
    ],
    ['a transaction is old', { jobs: reporting(OLD_TRANSACTION) }, ['old-transaction', 'no-worker']],
    [
      'one database with an old transaction has the jobs and the state',
      { jobs: reporting(OLD_TRANSACTION), state: reporting(OLD_TRANSACTION) },
      ['old-transaction', 'no-worker'],
    ],
    [
      'checkWrites() has a problem',
      { jobs: { diagnose: never, checkWrites: async () => [{ level: 'problem', topic: 'server' }] } },
      ['rejecting', 'partly-checked'],
    ],
    [
      'a wrapper adds checkWrites()',
      {
        jobs: {
          ...reporting({ read: OK, write: OK }),
          checkWrites: async () => [{ level: 'problem', topic: 'server' }],
        },
      },
      ['rejecting', 'partly-checked'],
    ],
    ['a row is locked', { jobs: reporting(ROW_LOCK) }, ['locked', 'partly-checked', 'no-worker']],
    ['only the probe gets no connection', { jobs: reporting({ read: FULL }) }, ['rejecting', 'no-worker']],
  ])('the findings when %s', async (_, options, expected) => {
    expect(await (await stage(options)).causes()).toEqual(expected);
  });

  test.each([
    ['up', 'a locked row', { jobs: reporting(ROW_LOCK) }],
    ['up', 'a full server and a working pool', { jobs: reporting({ read: FULL }) }],
    [
      'down',
      'a full server and no pool',
      {
        jobs: reporting({ read: FULL }),
        intercept: (name, call) => (name === 'checkServer' || name.startsWith('state.') ? call() : never()),
      },
    ],
  ])('serverCheck() is %s with %s', async (status, _, options) => {
    const { health } = await stage(options);
    expect(await after(5, health.serverCheck('q'))).toMatchObject({ q: { status } });
  });

  test('locked rows replace the advice about live workers, but not about missing ones', async () => {
    const { connection } = await stage({ jobs: reporting(ROW_LOCK) });
    const backlogs = ['slow-fetch', 'workers-busy', 'no-worker'].map((cause) => ({ cause, mend: 'own' }));
    expect(await after(1, checkedBacklogs(connection, backlogs))).toMatchObject([
      { mend: LOCKED.mend },
      { mend: LOCKED.mend },
      { mend: expect.stringContaining('own') },
    ]);
  });

  test('liveWorkersCheck() does not wait for a slow probe', async () => {
    const { health } = await stage({ jobs: reporting(never()) });
    const result = Promise.race([health.liveWorkersCheck('q', { timeoutMs: 200 }), sleep(2_000)]);
    expect(await after(3, result)).toMatchObject({ q: { status: 'down', cause: 'unchecked' } });
  });

  test('diagnose() reuses a probe for a few seconds', async () => {
    const report = { read: OK, write: LOCKED };
    const { admin } = await stage({ jobs: reporting(report) });
    const mend = async () => (await after(1, admin.diagnose({ observeSeconds: 0.1 })))[0].mend;
    await mend();
    report.write = OK;
    expect(await mend()).toBe(LOCKED.mend);
    await passInSteps(5, 1_000);
    expect(await mend()).not.toBe(LOCKED.mend);
  });

  test('the overview sends no more reads behind a lock, and recovers', async () => {
    const report = { read: LOCKED };
    const calls = [];
    const { overview } = await stage({
      jobs: reporting(report),
      intercept: (name, call) => (calls.push(name), call()),
    });
    await overview();
    calls.length = 0;
    expect(await overview()).toContain('4711');
    expect(new Set(calls)).toEqual(new Set(['checkServer', 'state.list']));
    report.read = OK;
    await overview();
    expect(await overview()).not.toContain('4711');
  });

  test('a viewer of one queue sees that there is a problem, without its details', async () => {
    const dashboard = { allowAnonymous: true, authorize: (_request, _action, queue) => queue !== null };
    const { overview } = await stage({ jobs: reporting({ read: OK, write: LOCKED }), dashboard });
    const page = await overview();
    expect(page).toContain('badge bad');
    expect(page).not.toContain('4711');
  });

  test('health checks name the server and not the workers, and readiness stays up', async () => {
    const { health } = await stage({ jobs: reporting({ read: OK, write: LOCKED }) });
    const results = await after(
      3,
      Promise.all([health.connectionCheck('q'), health.serverCheck('q'), health.liveWorkersCheck('q')]),
    );
    const down = { q: { status: 'down', cause: 'locked' } };
    expect(results).toMatchObject([{ q: { status: 'up' } }, down, down]);
    expect(JSON.stringify(results)).not.toContain('4711');
  });

  test('health checks do not quote the server', async () => {
    const write = { status: 'rejecting', message: 'rejects writes (1290: db-7 is read-only)', mend: '' };
    const { health } = await stage({ jobs: reporting({ read: OK, write }) });
    const results = await after(3, Promise.all([health.serverCheck('q'), health.liveWorkersCheck('q')]));
    expect(results).toMatchObject([{ q: { cause: 'rejecting' } }, { q: { cause: 'rejecting' } }]);
    expect(JSON.stringify(results)).not.toContain('db-7');
  });
});

test("a blocked event loop does not count as the server's time", async () => {
  const { ms } = await timed(async () => blockEventLoop(300));
  expect(ms).toBeLessThan(250);
});
