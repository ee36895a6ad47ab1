// @module-tag no-server
import { describe, expect, test, vi } from 'vitest';
import type { StateWrite } from '../../lib/contract/index.js';
import type { TimerReport } from '../../lib/state/index.js';
import { timedSite } from '../features/schedules/support.js';
import { BROKER, manualSite } from '../features/steps/support.js';
import type { FeatureFixture, Servers } from '../support/feature-fixture.js';
import { job } from '../support/site.js';

const REFUSED = { code: 'QUEUE_SERVER_REFUSED' };
const NEWER = '{"v":9,"args":"s3cret"}';
const START = '2026-01-01T10:00Z';

/** Stores records that are due. */
async function plant({ connection }: FeatureFixture, names: string[], value = NEWER) {
  const [{ store }, { kind }] = [connection.state(''), connection.timers];
  const put = { version: 'new', value, due: { inMs: 0 }, listed: { group: 'all', position: 0 } };
  await store.write(names.map((name) => ({ kind, name, ifVersion: null, put })));
  return async () =>
    [await store.read(kind, names), await store.list(kind, 'all', { limit: 9 })].map(
      ({ records }) => records,
    );
}

/** Notes the writes to a store in memory, so that the records can be changed to another format and back. */
function watchWrites({ state }: Servers) {
  const store = state.stateStore();
  const { mock } = vi.spyOn(store, 'apply');
  return async (matches: RegExp) => {
    const latest = new Map(
      mock.calls
        .flatMap(([writes]) => writes as StateWrite[])
        .map((write) => [`${write.kind} ${write.name}`, write]),
    );
    const writes = [...latest].flatMap(([key, write]) => (write.put && matches.test(key) ? [write] : []));
    expect(writes).not.toEqual([]);
    store.apply(writes.map((write) => ({ ...write, put: { ...write.put, value: NEWER } })));
    const read = () =>
      Promise.all(writes.map(async ({ kind, name }) => (await store.read(kind, [name])).records));
    const damaged = await read();
    return async function repair(): Promise<void> {
      expect(await read()).toEqual(damaged);
      store.apply(writes);
    };
  };
}

describe.each(['"s3cret"', 's3cret{', 'null'])('a timer with the value %s', (value) => {
  test.each([
    'nightly',
    ...'batch:a batch:a:journal cancel:a debounce:a key:a key-intent:a key-placed:a purge:a removal:a steps:a steps-stopped:a later:a'
      .split(' ')
      .map((name) => `kinetis:${name}`),
  ])('is kept and reported: %s', async (name) => {
    const site = await timedSite(START);
    const process = site.process();
    const read = await plant(process, [name], value);
    const before = await read();
    for (let seconds = 0; seconds < 120; seconds += 6) {
      await process.fire();
      site.advance(6);
    }
    expect(await read()).toEqual(before);
    expect(process.reports.map(({ timer, schedule }) => timer ?? schedule)).toEqual([name]);
    expect(String(process.reports[0]?.error)).not.toContain('s3cret');
    expect(await process.admin.demand()).toMatchObject({ total: 0 });
  });
});

test('many unreadable timers are read less often, and a healthy one does not wait behind them', async () => {
  const site = await timedSite(START);
  const process = site.process();
  const names = Array.from({ length: 3_000 }, (_, index) => `kinetis:steps:${index}`);
  const read = await plant(process, names);
  const before = await read();
  await process.schedules.upsert('tick', { everySeconds: 1, job: job() });
  await process.fire();
  let leased = 0;
  const reports: TimerReport[] = [];
  for (let seconds = 1; seconds <= 60; seconds += 1) {
    site.advance(1);
    for (let isFull = true; isFull;) {
      const poll = await process.connection.timers.poll((report) => reports.push(report));
      await Promise.all(poll.started);
      leased += poll.leased;
      ({ isFull } = poll);
    }
  }
  expect(reports.filter(({ event }) => event === 'schedule.fired')).toHaveLength(60);
  expect(leased).toBeLessThan(names.length);
  expect(
    [...process.reports, ...reports].filter(({ event }) => event === 'timer.failed').length,
  ).toBeLessThan(20);
  expect(await read()).toEqual(before);

  site.advance(300);
  const { store } = process.connection.state('');
  const due = await store.claimDue(process.connection.timers.kind, { limit: 9_999, leaseMs: 1 });
  expect(due.records).toHaveLength(names.length + 1);
});

describe('a job whose record is unreadable runs once the record can be read', () => {
  async function open() {
    const site = await manualSite();
    return { site, queue: site.main.queue, here: { queue: site.name }, damage: watchWrites(site.servers) };
  }

  test('with a debounce, whose later pushes are rejected meanwhile', async () => {
    const { site, queue, here, damage } = await open();
    const push = (label: string) => queue.push(job(label), { ...here, debounce: { key: 'k', seconds: 10 } });
    await push('a');
    const repair = await damage(/kinetis:debounce:/);
    await expect(push('b')).rejects.toMatchObject(REFUSED);
    await site.passEach(30, 3);
    await repair();
    await site.pass(30);
    expect(site.ran).toEqual(['a']);
  });

  test('as the next job of a key, whose later pushes are rejected meanwhile', async () => {
    const { site, queue, here, damage } = await open();
    const push = (label: string, options = {}) =>
      queue.push(job(label), { ...here, uniqueKey: 'k', ...options });
    let repair!: () => Promise<void>;
    site.plain = async (label) => {
      site.ran.push(label);
      if (label !== 'a') return;
      await push('b', { onDuplicate: 'replace' });
      repair = await damage(/kinetis:key:/);
    };
    await push('a', { track: true });
    await site.drain();
    for (const options of [{}, { track: true }, { onDuplicate: 'replace' }])
      await expect(push('c', options)).rejects.toMatchObject(REFUSED);
    await site.passEach(30, 3);
    await repair();
    await site.passEach(100, 3);
    expect(site.ran).toEqual(['a', 'b']);
  });

  test('with a key, which does not hold up the jobs of other keys in its call', async () => {
    const { site, queue, here, damage } = await open();
    await queue.push(job('a'), { ...here, uniqueKey: 'a', onDuplicate: 'replace' });
    const repair = await damage(/kinetis:key:/);
    const pushes = ['a', 'b'].map((label) => ({ job: job(label), ...here, uniqueKey: label }));
    await expect(queue.pushMany(pushes)).rejects.toMatchObject({ code: 'PUSH_MANY' });
    await site.drain();
    expect(site.ran).toEqual(['b']);
    await repair();
    await site.passEach(30, 2);
    expect(site.ran).toEqual(['b', 'a']);
  });

  test.each([/kinetis:steps:/, /^steps-page/])(
    'with steps, none of which runs twice: %s',
    async (records) => {
      const { site, damage } = await open();
      const order = await site.begin(async (steps) => {
        await steps.run('charge', site.note('charge'));
        await steps.sleep('rest', { seconds: 100 });
        await steps.run('ship', site.note('ship'));
      });
      const repair = await damage(records);
      await order.signal('paid').catch(() => undefined);
      await site.passEach(101, 2);
      expect(site.ran).toEqual(['charge']);
      await repair();
      await site.passEach(100, 2);
      expect(site.ran).toEqual(['charge', 'ship']);
    },
  );

  test.each([/kinetis:batch:/, /:held:/, /:states:/])('in a flow: %s', async (records) => {
    const { site, queue, here, damage } = await open();
    await queue.flow(
      { a: { job: job('a'), ...here }, b: { job: job('b'), ...here, after: ['a'] } },
      { onSuccess: { job: job('end'), ...here } },
    );
    const repair = await damage(records);
    await site.passEach(30, 2);
    await repair();
    await site.passEach(100, 3);
    expect(site.ran).toEqual(['a', 'b', 'end']);
  });
});

describe('an unreadable record does not keep a call from the other jobs', () => {
  async function open(memory = {}) {
    const site = await manualSite(undefined, memory);
    return { site, queue: site.main.queue, here: { queue: site.name }, damage: watchWrites(site.servers) };
  }

  test('in retryAll()', async () => {
    const { site, queue, here, damage } = await open(BROKER);
    site.plain = () => Promise.reject(new Error('No.'));
    await queue.push(job('keyed'), { ...here, uniqueKey: 'k', track: true });
    await queue.push(job('plain'), here);
    await site.drain();
    await damage(/kinetis:key:/);
    expect(await site.main.admin.failed.retryAll(here)).toMatchObject({ retried: 1 });
  });

  test('in a list of batches', async () => {
    const { site, queue, here, damage } = await open();
    const { id } = await queue.batch([{ job: job(), ...here }], { deadlineSeconds: 10 });
    await damage(/:states:/);
    site.clock.ms += 20_000;
    expect((await site.main.admin.batches.list({ state: 'running' })).batches).toMatchObject([{ id }]);
  });

  test("in a list of a broker's jobs", async () => {
    const { site, queue, here, damage } = await open(BROKER);
    await site.begin((steps) => steps.sleep('rest', { seconds: 100 }));
    const id = await queue.push(job(), { ...here, track: true });
    await damage(/kinetis:steps:/);
    const { jobs } = await site.main.admin.search({ queues: [site.name], states: ['ready'] });
    expect(jobs).toContainEqual(expect.objectContaining({ id }));
  });
});

describe('an unreadable schedule', () => {
  const nightly = { name: 'nightly', everySeconds: 60 };

  test.each([NEWER, '{"v":1,"plans":7,"pending":[{"args":"s3cret"}]}'])(
    '%s is replaced only after remove()',
    async (value) => {
      const site = await timedSite(START);
      const [api, worker] = [site.process(), site.process([nightly])];
      const read = await plant(api, ['nightly'], value);
      const before = await read();
      await expect(api.schedules.upsert('nightly', { everySeconds: 60, job: job() })).rejects.toMatchObject(
        REFUSED,
      );
      for (let polls = 0; polls < 20; polls += 1) {
        await worker.fire();
        site.advance(6);
      }
      expect(await read()).toEqual(before);
      expect(worker.reported('schedule.failed')).toMatchObject([{ schedule: 'nightly' }]);
      expect(await worker.schedules.get('nightly')).toMatchObject({ error: expect.any(String) });

      expect(await worker.schedules.remove('nightly')).toBe(true);
      await worker.fire();
      site.advance(60);
      expect(await worker.fire()).toHaveLength(1);
    },
  );

  test('that is damaged and holds no job is repaired by its declaration', async () => {
    const site = await timedSite(START);
    const worker = site.process([nightly]);
    await plant(worker, ['nightly'], '{"v":1,"plans":7,"pending":[]}');
    await worker.fire();
    site.advance(60);
    expect(await worker.fire()).toHaveLength(1);
  });
});
