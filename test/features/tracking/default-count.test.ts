import { expect, it, onTestFinished } from 'vitest';
import { eventually } from '../../support/eventually.js';
import { FeatureFixture, type FeatureFixtureOptions, type Servers } from '../../support/feature-fixture.js';
import { describeOnEachSite } from '../../support/feature-sites.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';

/** Three jobs succeed in a queue, and then the history gets `count` later successes. */
async function fillHistory(
  servers: Servers,
  queue: string,
  count: number,
  options: FeatureFixtureOptions = {},
) {
  const process = () => {
    const fixture = new FeatureFixture(servers, { track: true, ...options });
    onTestFinished(() => fixture.stop());
    return fixture;
  };
  const first = process();
  const push = (uniqueKey: string, track = {}) =>
    first.queue.push(new LabelledJob('a'), { queue, uniqueKey, track });
  const ids = [
    await push('own-1', { retentionSeconds: 86_400 }),
    await push('plain'),
    await push('own-2', { retentionSeconds: 600 }),
  ];
  for (const _ of ids) await first.worker({ queues: [queue] }).processNext(1);
  const store = servers.state.stateStore();
  const finishedAt = Date.now() + 1;
  const listed = { group: `default:${queue}:succeeded`, position: -finishedAt };
  const value = JSON.stringify({ state: 'succeeded', attempts: 1, queue, finishedAt });
  const later = Array.from({ length: count }, (_, n) => ({
    kind: 'job',
    name: `${queue}-${n}`,
    ifVersion: null,
    put: { version: '1', value, listed },
  }));
  while (later.length > 0) await store.write(later.splice(-1_000));
  const fixture = process();
  return {
    fixture,
    size: () => store.count('job', listed.group),
    areKept: () => Promise.all(ids.map(async (id) => (await fixture.queue.job(id).status()) !== null)),
    causes: async () =>
      (await fixture.admin.findings({ queues: [queue], observeSeconds: 0 })).map(({ cause }) => cause),
  };
}

describeOnEachSite(
  'a history in memory',
  (servers) => {
    it(
      'keeps 100,000 jobs and those with their own retention, and reports that it is full',
      { tags: ['release'] },
      async () => {
        const { fixture, size, areKept, causes } = await fillHistory(servers, 'full', 101_500);
        fixture.start({ queues: ['full'] });
        await eventually('the trim', async () => (await size()) === 100_002);
        expect(await areKept()).toEqual([true, false, true]);
        expect(await fixture.queue.find('own-1', { queue: 'full' })).not.toBeNull();
        expect(await causes()).toContain('history-full');
      },
    );

    it('reports nothing while it has room', async () => {
      const { causes } = await fillHistory(servers, 'roomy', 10);
      expect(await causes()).not.toContain('history-full');
    });

    it('applies a count that was set to every job', async () => {
      const { fixture, size, areKept } = await fillHistory(servers, 'set', 10, { history: { maxCount: 10 } });
      fixture.start({ queues: ['set'] });
      await eventually('the trim', async () => (await size()) === 10);
      expect(await areKept()).toEqual([false, false, false]);
    });
  },
  (backend) => ['memory', 'redis', 'redis-cluster'].includes(backend),
);

describeOnEachSite(
  'a history on SQL',
  (servers) => {
    it('is limited only by age', { tags: ['release'] }, async () => {
      const { fixture, areKept, causes } = await fillHistory(servers, 'long', 100_100);
      const worker = fixture.worker({ queues: ['long'] });
      const running = worker.run();
      await fixture.queue.job(await fixture.queue.push(new LabelledJob('a'), { queue: 'long' })).result();
      // A worker that stops lets its first trim end.
      await Promise.all([worker.stop(), running]);
      expect(await areKept()).toEqual([true, true, true]);
      expect(await causes()).not.toContain('history-full');
    });
  },
  (backend) => backend === 'sqlite',
);
