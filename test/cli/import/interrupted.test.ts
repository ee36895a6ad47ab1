import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { RedisConnection } from '../../../lib/backends/redis/connection.js';
import { NoResponse } from '../../../lib/backends/redis/server-errors.js';
import { Source } from '../../../lib/cli/bullmq/import/source.js';
import { isTested } from '../../support/servers.js';
import { commandLine, jsonOf } from '../support/command-line.js';
import { kinetisQueue } from '../support/kinetis-queue.js';
import { STORES } from '../support/stores.js';
import { closing, HOUR, importFixture, killed } from './fixture.js';

/** Runs `action` when the first page is in both stores. */
function beforeRemoval(action: () => unknown): void {
  const spy = vi.spyOn(Source.prototype, 'remove').mockImplementation(async function (this: Source, ...args) {
    spy.mockRestore();
    await action();
    return this.remove(...args);
  });
  onTestFinished(() => spy.mockRestore());
}

describe.runIf(isTested('redis'))('import bullmq', () => {
  test(
    'cut off at any request to either side, a second run leaves each job and schedule once',
    { tags: ['release', 'versions'] },
    async () => {
      const { send } = RedisConnection.prototype;
      for (let point = 0, wasCut = true; wasCut; point += 1) {
        const { old, add, run, drain, stored, env } = await importFixture();
        const ids = [...(await add(2)), (await old.upsertJobScheduler('due', { every: HOUR })).id];
        await add(1, { delay: HOUR, deduplication: { id: 'once' } });
        await old.upsertJobScheduler('yearly', { pattern: '0 3 1 7 *' });
        let left = point;
        const spy = vi.spyOn(RedisConnection.prototype, 'send').mockImplementation(function (
          this: RedisConnection,
          ...args
        ) {
          if (args[0].toLowerCase().startsWith('eval')) left -= 1;
          return left < 0 ? Promise.reject(new NoResponse(true, null)) : send.apply(this, args);
        });
        const first = await run().finally(() => spy.mockRestore());
        wasCut = left < 0;
        expect(first.code, first.err).toBe(wasCut ? 69 : 0);
        if (first.tally) expect(first.tally.total).toBe(5);
        expect(await run()).toMatchObject({ code: 0 });
        expect(await drain()).toEqual(ids);
        expect(await stored('delayed')).toHaveLength(1);
        expect((await jsonOf(['schedules', 'list'], { env })).json).toMatchObject({ schedules: [{}, {}] });
        expect([await old.count(), await old.getJobSchedulersCount()]).toEqual([0, 0]);
      }
    },
  );

  test('copies that were cleared after a crash are stored again', async () => {
    const { add, run, drain, queue, env } = await importFixture();
    const ids = await add(2);
    beforeRemoval(() => Promise.reject(new Error('crash')));
    await run();
    await commandLine(['clear', `--queue=${queue}`, '--force'], { env });
    expect(await run()).toMatchObject({ code: 0, tally: { imported: 2 } });
    expect(await drain()).toEqual(ids);
  });

  test.each(['signal', 'worker'])('a %s stops it after the page, with a full tally', async (cause) => {
    const { bullmq, options, old, add, run } = await importFixture();
    await add(2);
    await add(3, { delay: HOUR });
    const stop = new AbortController();
    beforeRemoval(() =>
      cause === 'signal'
        ? stop.abort()
        : closing(new bullmq.Worker(old.name, null, options)).waitUntilReady(),
    );
    expect(await run([], { stop: stop.signal })).toMatchObject({
      code: 1,
      tally: { total: 5, imported: 2, left: { notReached: 3 } },
    });
  });

  test('the copy of a job that was taken or edited meanwhile is withdrawn', async () => {
    const { old, add, run, take, stored } = await importFixture();
    await add(3);
    beforeRemoval(async () => {
      await take('abandon');
      await (await old.getJob('2'))?.updateData({ isNew: true });
    });
    expect(await run()).toMatchObject({
      code: 1,
      tally: { total: 3, imported: 1, left: { active: 1, notReached: 1 } },
    });
    await run();
    expect(await stored()).toMatchObject([{ id: '3' }, { id: '2', data: { isNew: true } }]);
  });

  test('two imports at once leave each job once', async () => {
    const { add, run, drain } = await importFixture();
    const ids = await add(3);
    beforeRemoval(run);
    await run();
    expect(await drain()).toEqual(ids);
  });

  // The data alone is larger than the heap.
  test.each(STORES)(
    '100,000 jobs reach %s in order, with a small heap and five kills',
    { tags: ['release'], timeout: 900_000 },
    async (_, open) => {
      const { old, add, drain, argv, env: given } = await importFixture({ open: () => open() });
      const env = { ...given, NODE_OPTIONS: '--max-old-space-size=80' };
      const ids: string[] = [];
      while (ids.length < 100_000) ids.push(...(await add(1_000, {}, { text: 'x'.repeat(1_000) })));
      for (let kills = 0; kills < 5; kills += 1)
        expect(await killed(argv, env, Math.random() * 300)).toBe('SIGKILL');
      expect(await kinetisQueue(argv, { env })).toMatchObject({ code: 0 });
      expect(await old.count()).toBe(0);
      expect(await drain()).toEqual(ids);
    },
  );
});
