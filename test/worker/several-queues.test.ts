import { expect, test } from 'vitest';
import { deferred, eventually } from '../support/eventually.js';
import { describeOnEachSite } from '../support/feature-sites.js';
import { WorkerFixture } from '../support/worker/worker-fixture.js';

describeOnEachSite('a worker of several queues', (servers) => {
  test('runs each at its own concurrency, and a full queue does not hold up the others', async () => {
    const fixture = new WorkerFixture(servers.jobs);
    const gates = { reports: deferred(), mail: deferred() };
    const attempts = new Set<number>();
    const countOf = (label: string): number => fixture.begun.filter((each) => each === label).length;
    fixture.handler = (delivery, { label }) => {
      attempts.add(delivery.attempts);
      return gates[label as keyof typeof gates].promise;
    };
    const push = (queue: string, length: number) =>
      Promise.all(Array.from({ length }, () => fixture.push(queue, { queue })));
    await push('reports', 6);
    const concurrencyByQueue = new Map(Object.entries({ reports: 2, empty: 1, mail: 3 }));
    const worker = fixture.worker({
      queues: [...concurrencyByQueue.keys()],
      concurrency: 6,
      concurrencyByQueue,
    });
    const ended = worker.run();
    await eventually('two reports', () => countOf('reports') >= 2);
    await push('mail', 20);
    await eventually('three mails', () => countOf('mail') >= 3);
    expect(await servers.jobs.count('mail')).toMatchObject({ ready: 17 });
    gates.mail.resolve();
    await eventually('all mails', () => countOf('mail') === 20);
    expect(countOf('reports')).toBe(2);
    gates.reports.resolve();
    await eventually('all reports', () => countOf('reports') === 6);
    worker.stop();
    expect(await ended).toMatchObject({ exitCode: 0 });
    expect([...attempts]).toEqual([1]);
  });
});
