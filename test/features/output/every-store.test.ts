import { randomBytes } from 'node:crypto';
import { expect, it, onTestFinished } from 'vitest';
import { deferred, waitFor } from '../../support/eventually.js';
import { FeatureFixture } from '../../support/feature-fixture.js';
import { describeOnEachSite } from '../../support/feature-sites.js';
import { dataOf } from './support.js';

describeOnEachSite('a job with a budget and output', (servers) => {
  it('waits for a refund of another worker, streams to a reader, and leaves no page', async () => {
    const queue = `q${randomBytes(6).toString('hex')}`;
    const limits = { [queue]: { concurrency: 5, budget: { max: 100, perSeconds: 100_000 } } };
    const pieces = ['ü\0', '😀'[0], '😀'[1], { text: '\\"' }];
    const [hasSpent, mayCorrect, wasRead] = [deferred(), deferred(), deferred()];
    const [reader, ...workers] = [1, 2, 3].map(() => new FeatureFixture(servers, { track: true, limits }));
    onTestFinished(() => Promise.all([reader, ...workers].map((each) => each.stop())));
    for (const worker of workers) {
      worker.handler = async (delivery, { label }) => {
        const spent = await delivery.spend(70);
        hasSpent.resolve();
        if (label === 'first') return mayCorrect.promise.then(() => spent.correct(30));
        for (const piece of pieces) await delivery.write(piece);
        await wasRead.promise;
        if (delivery.attempts === 1) await spent.correct(0).then(() => Promise.reject(new Error('Again.')));
      };
      worker.start({ queues: [queue], concurrency: 2 });
    }
    await reader.push('first', { queue });
    await hasSpent.promise;
    const job = reader.queue.job(await reader.push('second', { queue, maxAttempts: 2 }));
    await waitFor(
      'the wait',
      async () => (await reader.admin.explain({ id: job.id, queue })).job.reasons[0]?.code === 'budget',
    );
    mayCorrect.resolve();
    const read = [];
    for await (const piece of job.output()) if (read.push(piece) === pieces.length) wasRead.resolve();
    expect(read).toMatchObject([1, 2].flatMap((attempt) => pieces.map((data) => ({ attempt, data }))));
    expect(await dataOf(job, { after: read[4].position })).toEqual(pieces.slice(1));
    await waitFor(
      'the deletion',
      async () => (await reader.admin.history.clear({ queue }), (await job.status()) === null),
    );
    expect(await servers.state.stateStore().count('output', job.id)).toBe(0);
  });
});
