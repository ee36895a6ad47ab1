import { once } from 'node:events';
import { Worker as OldWorker } from 'bullmq-5';
import { describe, expect, test } from 'vitest';
import { Worker } from '../../../lib/bullmq.js';
import { isTested } from '../../support/servers.js';
import { closing, HOUR } from '../import/fixture.js';
import { exportFixture, idsOf } from './fixture.js';

describe.runIf(isTested('redis'))('export bullmq', () => {
  test('it refuses while a Worker is open', async () => {
    const { ours, ourOptions, run } = await exportFixture();
    await ours.add('later', {}, { delay: HOUR });
    const worker = closing(new Worker(ours.name, async () => {}, ourOptions));
    await worker.waitUntilReady();
    expect(await run()).toMatchObject({ code: 1, out: '' });
    expect(await run(['--dry-run'])).toMatchObject({ code: 0 });
    await worker.close();
    expect(await run()).toMatchObject({ code: 0, tally: { exported: 1 } });
  });

  test('a scheduler replaces one in BullMQ whose next job has completed', async () => {
    const { ours, old, run } = await exportFixture({ version: 5 });
    const add = (queue) => queue.add('report', {}, { repeat: { pattern: '0 3 1 7 *' } });
    await (await add(old)).promote();
    const worker = closing(new OldWorker(old.name, async () => {}, old.opts));
    await once(worker, 'completed');
    await worker.close();
    await add(old);
    const { id } = await add(ours);
    expect(await run()).toMatchObject({ code: 0 });
    expect(await old.getJobState(id)).toBe('delayed');
  });

  test('BullMQ 5 recognizes a repeatable job that was added here', async () => {
    const { ours, old, run } = await exportFixture({ version: 5 });
    const repeat = { pattern: '0 3 1 7 *' };
    const { id } = await ours.add('report', {}, { repeat, jobId: 'own' });
    expect(await run()).toMatchObject({ code: 0, tally: { total: 1, scheduled: 1 } });
    await old.add('report', {}, { repeat: { ...repeat }, jobId: 'own' });
    expect(idsOf(await old.getDelayed())).toEqual([id]);
    expect(await old.removeRepeatable('report', repeat, 'own')).toBe(true);
    expect([await old.count(), await ours.count()]).toEqual([0, 0]);
  });
});
