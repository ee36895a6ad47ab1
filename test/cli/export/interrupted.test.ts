import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { RedisConnection } from '../../../lib/backends/redis/connection.js';
import { Destination } from '../../../lib/cli/bullmq/export/destination.js';
import { isTested } from '../../support/servers.js';
import { HOUR, killed } from '../import/fixture.js';
import { STORES } from '../support/stores.js';
import { exportFixture, idsOf, many } from './fixture.js';

/** Runs `action` when the first page is in both stores. */
function beforeRemoval(action: () => unknown): void {
  const spy = vi.spyOn(Destination.prototype, 'store').mockImplementation(async function (
    this: Destination,
    copies,
  ) {
    spy.mockRestore();
    return this.store(copies).finally(action);
  });
  onTestFinished(() => spy.mockRestore());
}

describe.runIf(isTested('redis'))('export bullmq', () => {
  test(
    'cut off at any request, a second run leaves each job and scheduler once',
    { tags: ['release'], timeout: 600_000 },
    async () => {
      const { send } = RedisConnection.prototype;
      for (let point = 0, wasCut = true; wasCut; point += 1) {
        const { ours, old, run, work } = await exportFixture();
        await ours.upsertJobScheduler('due', { every: HOUR });
        await ours.upsertJobScheduler('yearly', { pattern: '0 3 1 7 *' });
        await ours.add('plain', {}, { removeOnComplete: true });
        await ours.add('later', {}, { delay: HOUR, jobId: 'own', deduplication: { id: 'once' } });
        let left = point;
        const spy = vi.spyOn(RedisConnection.prototype, 'send').mockImplementation(function (
          this: RedisConnection,
          ...args
        ) {
          if (args[0].toLowerCase().startsWith('eval')) left -= 1;
          return left < 0 ? Promise.reject(new Error('crash')) : send.apply(this, args);
        });
        await run().finally(() => spy.mockRestore());
        wasCut = left < 0;
        expect(await run()).toMatchObject({ code: 0 });
        expect(await work()).toMatchObject([{ name: 'due' }, { name: 'plain' }]);
        expect([await old.getDelayedCount(), await old.getJobSchedulersCount()]).toEqual([3, 2]);
        expect([await ours.count(), await ours.getJobSchedulersCount()]).toEqual([0, 0]);
      }
    },
  );

  test('copies that BullMQ has completed since a crash do not run again', async () => {
    const { ours, run, work } = await exportFixture();
    await ours.addBulk(many(2));
    beforeRemoval(() => Promise.reject(new Error('crash')));
    await run();
    expect(await work()).toHaveLength(2);
    expect(await run()).toMatchObject({ code: 0, tally: { total: 2, alreadyExported: 2 } });
    expect(await work()).toEqual([]);
  });

  test('the copy of a job that a worker takes meanwhile is withdrawn', async () => {
    const { ours, run, work, backend, queue } = await exportFixture();
    const [, second] = await ours.addBulk(many(2));
    beforeRemoval(() => backend.reserve([queue], 1));
    expect(await run()).toMatchObject({ tally: { total: 2, exported: 1, left: { active: 1 } } });
    expect(idsOf(await work())).toEqual([second.id]);
  });

  test('two exports at once leave each job once', async () => {
    const { ours, run, work } = await exportFixture();
    const jobs = await ours.addBulk([...many(2), ...many(2, { removeOnComplete: true })]);
    beforeRemoval(run);
    await run();
    expect(idsOf(await work())).toEqual(idsOf(jobs));
  });

  test.each(STORES)(
    '10,000 jobs leave %s in order, with three kills',
    { tags: ['release'], timeout: 600_000 },
    async (_, open) => {
      const { ours, old, run, argv, env } = await exportFixture({ open: () => open() });
      const jobs = await ours.addBulk([...many(3_000), ...many(7_000, { removeOnComplete: true })]);
      for (let kills = 0; kills < 3; kills += 1)
        expect(await killed(argv, env, Math.random() * 50)).toBe('SIGKILL');
      expect(await run()).toMatchObject({ code: 0 });
      expect(await ours.count()).toBe(0);
      expect(idsOf(await old.getWaiting())).toEqual(idsOf(jobs));
    },
  );
});
