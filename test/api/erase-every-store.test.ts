import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { freezingAt, READS } from '../support/crash-points.js';
import {
  eraseAll,
  linesWith,
  openProcess,
  placesOf,
  PLACES,
  plantEverywhere,
  STORES,
  Task,
} from '../support/erasure.js';
import { waitFor } from '../support/eventually.js';
import { Random } from '../support/random.js';
import { isTested } from '../support/servers.js';

const ACME = { metadata: { tenant: 'acme' } };

describe.for(Object.keys(STORES).filter((name) => isTested(name)))('erase() on %s', (name) => {
  const slow = { tags: ['memory', 'redis'].includes(name) ? [] : ['release'] };

  async function planted() {
    const store = await STORES[name]();
    const process = await openProcess(store, { monitoring: true });
    const worker = await process.start();
    await Promise.all([plantEverywhere(process, 'acme'), plantEverywhere(process, 'globex')]);
    await worker.stop();
    return { store, process, others: await placesOf(store, 'globex') };
  }

  it('leaves nothing of one tenant, and everything of the other', async () => {
    const { store, process, others } = await planted();
    const before = await placesOf(store, 'acme');
    const runs = process.runs.length;
    // Monitoring still has the error of the forgotten job if that was among the last ones.
    const certain = before.filter((place) => place !== 'acme:forgotten');
    expect(certain).toEqual(PLACES.map((place) => `acme:${place}`));

    const expected = await process.admin.erase(ACME, { dryRun: true });
    expect(await placesOf(store, 'acme')).toEqual(before);
    expect(await process.admin.erase(ACME)).toEqual({ erased: expected.erased, remaining: [] });

    expect(await linesWith(store, 'acme')).toEqual([]);
    expect(await placesOf(store, 'globex')).toEqual(others);
    expect(await process.admin.erase(ACME)).toEqual({ erased: 0, remaining: [] });
    await process.start({ queues: ['work', 'idle'] });
    await waitFor('the other tenant', () =>
      ['callback', 'held', 'tracked-link'].every((place) => process.runs.includes(`globex:${place}`)),
    );
    expect(process.runs.slice(runs).filter((text) => text.includes('acme'))).toEqual([]);
    expect(await linesWith(store, 'acme')).toEqual([]);
  });

  it('leaves nothing although one call after another is killed', slow, async () => {
    const { store, process, others } = await planted();
    const random = new Random(7);
    let kills = 0;
    for (let hasEnded = false; !hasEnded;) {
      let writesLeft = Infinity;
      const { intercept, frozen } = freezingAt((call) => !READS.test(call) && (writesLeft -= 1) === 0);
      const doomed = await openProcess(store, {}, intercept);
      writesLeft = 8 * kills + random.integer(1, 8);
      hasEnded = await Promise.race([doomed.admin.erase(ACME).then(() => true), frozen.then(() => false)]);
      if (!hasEnded) kills += 1;
    }

    await eraseAll(process, ACME);

    expect(kills).toBeGreaterThan(3);
    expect(await linesWith(store, 'acme')).toEqual([]);
    expect(await placesOf(store, 'globex')).toEqual(others);
  });

  it.for(['work', 'mail'])('stops the chain of a running untracked job before %s', async (next) => {
    const store = await STORES[name]();
    const { queue, admin, start, runs, gate } = await openProcess(store);
    const worker = await start({ queues: ['work', 'mail'], concurrency: 1 });
    const mail = { job: new Task({ text: 'acme:mail' }), queue: next };
    const [id] = await queue.chain([new Task({ text: 'acme:import', act: 'block' }), mail], ACME);
    await waitFor('the start', () => runs.length > 0);
    for (let call = 0; call < 2; call += 1)
      expect((await admin.erase(ACME)).remaining).toContainEqual(
        expect.objectContaining({ id, reason: 'running' }),
      );

    gate.resolve();
    await queue.job(await queue.push(new Task({ text: 'globex' }), { track: true })).result();
    await worker.stop();

    expect(runs).toEqual(['acme:import', 'globex']);
    expect(await linesWith(store, 'acme')).toEqual([]);
    const afterLease = vi.spyOn(Date, 'now').mockReturnValue(Date.now() + 91_000);
    onTestFinished(() => afterLease.mockRestore());
    expect(await admin.erase(ACME)).toEqual({ erased: 1, remaining: [] });
  });

  it('leaves nothing while ten workers run, retry and chain its jobs', slow, async () => {
    const store = await STORES[name]();
    const process = await openProcess(store, { monitoring: true });
    const { queue, runs } = process;
    const random = new Random(118);
    const entryOf = (tenant, n) => ({
      job: new Task({
        text: `${tenant}:busy`,
        n,
        ...(random.chance(0.3) && { act: random.pick(['fail', 'retry']) }),
      }),
      metadata: { tenant },
      maxAttempts: 3,
      backoff: random.pick([0, 0.01]),
      ...random.pick([{}, {}, { track: { args: true } }, { group: `group-${n % 3}` }]),
    });
    const entries = (tenant, length) => Array.from({ length }, (_, n) => entryOf(tenant, n));
    for (let round = 0; round < 10; round += 1) {
      for (const tenant of ['acme', 'globex']) {
        await queue.pushMany(entries(tenant, 15));
        await queue.chain(entries(tenant, 4));
        await queue.batch(entries(tenant, 5), { onFinish: entryOf(tenant, 0) });
      }
    }
    const last = await queue.push(new Task({ text: 'globex:last' }), { track: true, priority: -1 });
    for (let count = 0; count < 10; count += 1) await process.start({ concurrency: 2 });
    await waitFor('the first jobs', () => runs.length > 30);

    await eraseAll(process, ACME);

    const runsBefore = runs.length;
    expect(await linesWith(store, 'acme')).toEqual([]);
    await queue.job(last).result();
    await waitFor('the other batches', async () => (await process.admin.batches.counts()).running === 0);
    await process.client.close();
    expect(runs.slice(runsBefore).filter((text) => text.includes('acme'))).toEqual([]);
    expect(await linesWith(store, 'acme')).toEqual([]);
  });
});
