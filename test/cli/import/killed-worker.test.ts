import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { Source } from '../../../lib/cli/bullmq/import/source.js';
import { isTested } from '../../support/servers.js';
import { closing, HOUR, importFixture } from './fixture.js';

async function fixtureOf(version: 5 | 6) {
  const fixture = await importFixture({ version });
  const { old, client, take } = fixture;
  return {
    ...fixture,
    /** Leaves the next job active, with an expired lock. */
    async stall(): Promise<void> {
      await take('abandon');
      await client.del(old.toKey(`${await client.lindex(old.toKey('active'), 0)}:lock`));
    },
  };
}

describe.runIf(isTested('redis')).each([5, 6] as const)('a killed worker of BullMQ %i', (version) => {
  test('its jobs are imported first, unless they are locked or in a flow, as a dry run predicts', async () => {
    const { bullmq, options, old, add, take, stall, run, stored, snapshot } = await fixtureOf(version);
    const [locked, retried] = await add(2, { attempts: 3 });
    await take('abandon');
    await take('fail');
    const [prioritized] = await add(1, { priority: 5 });
    const scheduled = await old.upsertJobScheduler('hourly', { every: HOUR });
    const children = [{ name: 'child', queueName: old.name }];
    await closing(new bullmq.FlowProducer(options)).add({ name: 'parent', queueName: old.name, children });
    for (let count = 0; count < 4; count += 1) await stall();
    const [waiting] = await add(1);

    const before = await snapshot();
    const dry = await run(['--dry-run']);
    expect(await snapshot()).toEqual(before);
    expect(dry.tally).toMatchObject({ total: 8, imported: 4, scheduled: 1, left: { active: 1, flow: 2 } });
    expect(await run()).toMatchObject({ code: 0, tally: dry.tally, err: expect.stringContaining('warning') });
    expect(await stored()).toMatchObject([
      { id: retried, attemptsMade: 1 },
      { id: scheduled.id, scheduler: { id: 'hourly' } },
      { id: waiting },
      { id: prioritized, opts: { priority: 5 } },
    ]);
    expect(await old.getActive()).toMatchObject([{ id: locked }, { name: 'child' }]);
  });

  test('an interrupted import stores its job once', async () => {
    const { old, add, stall, run, drain } = await fixtureOf(version);
    const ids = await add(1);
    await stall();
    const spy = vi.spyOn(Source.prototype, 'remove').mockRejectedValue(new Error('crash'));
    await run().finally(() => spy.mockRestore());
    expect(await run()).toMatchObject({ code: 0, tally: { total: 1, alreadyImported: 1 } });
    expect([await drain(), await old.getActiveCount()]).toEqual([ids, 0]);
  });

  test('a job that is locked again during the import stays', async () => {
    const { old, add, stall, run, drain, client } = await fixtureOf(version);
    const [id] = await add(1);
    await stall();
    const spy = vi.spyOn(Source.prototype, 'remove').mockImplementation(async function (
      this: Source,
      ...args
    ) {
      spy.mockRestore();
      await client.set(old.toKey(`${id}:lock`), 'token');
      return this.remove(...args);
    });
    onTestFinished(() => spy.mockRestore());
    expect(await run()).toMatchObject({ tally: { total: 1, left: { active: 1 } } });
    expect([await drain(), await old.getActiveCount()]).toEqual([[], 1]);
  });

  test('a job stays if one of keepLastIfActive waits for it', async () => {
    const { add, stall, run } = await fixtureOf(version);
    const opts = { deduplication: { id: 'a', keepLastIfActive: true } };
    await add(1, opts);
    await stall();
    await add(1, opts);
    expect(await run()).toMatchObject({ code: 1, tally: { total: 1, left: { rejected: 1 } } });
  });
});
