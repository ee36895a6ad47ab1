// @module-tag no-server
import { expect, it, onTestFinished, vi } from 'vitest';
import { type Declared, type ScheduleFixture, timedSite } from './support.js';

const name = 'report';

/** Stores a schedule. `run()` lets time pass with a worker of the queue "default" that does not declare it. */
async function deploy(options: Partial<Declared> = {}) {
  const site = await timedSite('2026-01-01T00:00:00Z');
  const declaring = await site.create('code', { name, everySeconds: 2, ...options });
  const calls: string[] = [];
  const other = site.process([], (method, call) => (calls.push(method), call()));
  const { periodicTask } = other.scheduler.inWorker({
    options: { queues: ['default'] },
    stopping: new AbortController().signal,
  });
  let [now, taskAt] = [0, 0];
  const clock = vi.spyOn(performance, 'now').mockImplementation(() => now);
  onTestFinished(() => clock.mockRestore());
  const run = async (seconds: number, alongside?: ScheduleFixture) => {
    for (const end = now + seconds * 1_000; now < end; now += 1_000) {
      await alongside?.fire();
      if (now >= taskAt) taskAt = now + (await periodicTask());
      site.advance(1);
    }
  };
  const due = async (fixture = other) => (await fixture.admin.demand({ maxAgeSeconds: 0 })).dueSchedules;
  return { site, declaring, other, calls, run, due, get: () => other.schedules.get(name) };
}

it.each([
  [2, 10],
  [86_400, 70],
])(
  'retires a deleted schedule of every %i seconds within %i seconds, also for a fleet at zero',
  async (everySeconds, seconds) => {
    const { site, other, run, due, get } = await deploy({ everySeconds });
    await run(seconds);
    expect(await get()).toMatchObject({ retired: true, nextRunAt: null });
    await other.schedules.pause(name);
    await other.schedules.resume(name);
    site.advance(29.5 * 86_400);
    expect(await due()).toEqual([]);
  },
);

it('keeps waking a fleet at zero, and costs the other fleet one request a minute', async () => {
  const { run, due, calls } = await deploy({ queue: 'reports' });
  await run(300);
  expect(calls.length).toBeLessThanOrEqual(5);
  expect(await due()).toEqual([name]);
});

it.each([{}, { everySeconds: 86_400 }, { overlap: 'skip' }, { maxRuns: 1 }] as const)(
  'leaves a schedule with %o alone while another worker declares it',
  async (options) => {
    const { run, declaring, calls } = await deploy(options);
    await run(200, declaring());
    expect(calls).not.toContain('state.write');
  },
);

it('loses no due time of a schedule that is revived', async () => {
  const { run, declaring, get } = await deploy({ missed: 'all' });
  await run(20);
  expect((await get()).retired).toBe(true);
  expect(await declaring().fire()).toHaveLength(10);
  expect((await get()).retired).toBeUndefined();
});

it('counts the declaration of a process without a worker', async () => {
  const { run, declaring, due } = await deploy();
  await run(10);
  expect(await due(declaring())).toEqual([name]);
  await declaring().schedules.list();
  await run(200);
  expect(await due()).toEqual([name]);
  await run(110);
  expect(await due()).toEqual([]);
});

it('does not read a long list of schedules again just after the start', async () => {
  const { other, run, calls, get } = await deploy();
  const { value } = await other.scheduler.records.read(name);
  await Promise.all(Array.from({ length: 100 }, (_, n) => other.scheduler.update(`copy-${n}`, () => value)));
  await other.fire();
  calls.length = 0;
  await run(10);
  expect(calls).not.toContain('state.list');
  expect((await get()).retired).toBe(true);
});
