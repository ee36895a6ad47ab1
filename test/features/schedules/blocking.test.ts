import { describe, expect, it } from 'vitest';
import { waitFor } from '../../support/eventually.js';
import { describeOnEachSite } from '../../support/feature-sites.js';
import { job, ScheduleFixture, timedSite } from './support.js';

const name = 'import';

describe.each([{ overlap: 'skip' }, { uniqueKey: 'one' }] as const)(
  'a schedule with %o',
  { tags: ['no-server'] },
  (options) => {
    it('is blocked from the first dropped due time until its job ends or it is paused', async () => {
      const site = await timedSite('2026-01-01T00:00:00Z');
      const fixture = (await site.create('code', { name, everySeconds: 60, ...options }))();
      const after = async (minutes: number) => {
        for (let minute = 0; minute < minutes; minute += 1) {
          site.advance(60);
          await fixture.fire();
        }
        return fixture.schedules.get(name);
      };
      const { lastJobId: jobId } = await after(1);
      expect((await after(3)).blocked).toEqual({
        jobId,
        since: new Date('2026-01-01T00:02:00Z'),
        skipped: 3,
      });
      await fixture.work();
      expect((await after(0)).blocked).toBeUndefined();
      expect((await after(1)).blocked).toBeUndefined();
      expect((await after(1)).blocked).toMatchObject({ since: new Date('2026-01-01T00:06:00Z'), skipped: 1 });
      await fixture.schedules.pause(name);
      expect((await after(0)).blocked).toBeUndefined();
    });
  },
);

describeOnEachSite('a blocked schedule', (servers) => {
  it('names the job that holds its unique key', async () => {
    const fixture = new ScheduleFixture(servers);
    const jobId = await fixture.queue.push(job, { uniqueKey: 'one' });
    await fixture.schedules.upsert(name, { job, everySeconds: 0.05, uniqueKey: 'one' });
    // fire() goes on until nothing is due, which never happens if a commit takes longer than the interval.
    const blocked = await waitFor('the blocked schedule', async () => {
      await Promise.all((await fixture.connection.timers.poll(() => undefined)).started);
      return (await fixture.schedules.get(name)).blocked;
    });
    expect(blocked).toMatchObject({ jobId });
    await fixture.stop();
  });
});
