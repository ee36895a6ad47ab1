// @module-tag no-server
import { describe, expect, it } from 'vitest';
import { forEachCrashPoint } from '../../support/crash-points.js';
import { iso, type ScheduleFixture, SOURCES, timedSite } from './support.js';

const START = '2026-06-01T00:00Z';
const name = 'report';

/** Returns the due times of the jobs that the process runs. */
function runsOf(fixture: ScheduleFixture, runs: string[] = []): string[] {
  fixture.handler = ({ scheduledAt }) => runs.push(scheduledAt?.toISOString() ?? '');
  return runs;
}

describe.each(SOURCES)('a crash at any call, with a schedule from %s', (source) => {
  it.each([
    [{ missed: 'all' }, ['2026-06-01T01:00Z', '2026-06-01T02:00Z', '2026-06-01T03:00Z']],
    [{ missed: 'once', overlap: 'skip' }, ['2026-06-01T03:00Z']],
  ] as const)('runs each due time once with %o', async (options, expected) => {
    const crashes = await forEachCrashPoint(async (crash) => {
      const site = await timedSite(START);
      const start = await site.create(source, { name, cron: '0 * * * *', ...options });
      site.advance(3 * 3_600);
      await crash.run(() => start(crash.intercept).fire());
      const survivor = start();
      const runs = runsOf(survivor);
      // Some jobs finish before the firing is repaired, and must not run again.
      if ((await survivor.queue.size()) > 0) await survivor.worker().processNext(1);
      site.advance(10);
      await survivor.fire();
      await survivor.work();
      site.set('2026-06-01T04:00Z');
      await survivor.fire();
      await survivor.work();
      expect(runs).toEqual(iso(...expected, '2026-06-01T04:00Z'));
    });
    expect(crashes).toBeGreaterThanOrEqual(10);
  });
});

it('finishes the firing of a crashed worker whose schedule no other code declares', async () => {
  await forEachCrashPoint(async (crash) => {
    const site = await timedSite(START);
    const start = await site.create('code', { name, cron: '0 * * * *' });
    site.advance(3_600);
    await crash.run(() => start(crash.intercept).fire());
    site.advance(10);
    const other = site.process();
    const runs = runsOf(other);
    await other.fire();
    await other.work();
    const lastRunAt = (await other.schedules.get(name))?.lastRunAt;
    expect(runs).toEqual(lastRunAt ? [lastRunAt.toISOString()] : []);
  });
});

it('runs a requested job once after a crash at any call', async () => {
  await forEachCrashPoint(async (crash) => {
    const site = await timedSite(START);
    const start = await site.create('code', { name, cron: '@yearly' });
    const id = await site.process().schedules.runNow(name);
    await crash.run(() => start(crash.intercept).fire());
    site.advance(10);
    const survivor = start();
    const runs = runsOf(survivor);
    await survivor.fire();
    await survivor.work();
    expect([runs.length, (await survivor.queue.job(id as string).status())?.state]).toEqual([1, 'succeeded']);
  });
});
