import { expect, onTestFinished, test, vi } from 'vitest';
import { blockEventLoop } from '../support/time.js';
import { deferred, eventually } from '../support/eventually.js';
import { describeOnEachSite } from '../support/feature-sites.js';
import { LabelledJob, WorkerFixture } from '../support/worker/worker-fixture.js';

describeOnEachSite('a worker of several queues', (servers, backend) => {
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

  test.runIf(backend !== 'sqs').each([[['one']], [['first', 'second', 'third']]])(
    'prefetches from %j, and a stop leaves the rest to the next worker with its attempts unspent',
    async (queues) => {
      const fixture = new WorkerFixture(servers.jobs);
      const attempts = new Set<number>();
      const jobs = Array.from({ length: 300 }, (_, n) => new LabelledJob(String(n)));
      await fixture.queue.pushMany(jobs, { queue: queues.at(-1) as string });
      const first = fixture.worker({ queues, prefetch: 50 });
      fixture.handler = (delivery) => {
        attempts.add(delivery.attempts);
        if (fixture.begun.length === 150) first.stop();
      };
      expect(await first.run()).toMatchObject({ exitCode: 0 });
      const maxJobs = 300 - fixture.begun.length;
      expect(await fixture.worker({ queues, prefetch: 50, maxJobs }).run()).toMatchObject({ exitCode: 0 });
      expect(new Set(fixture.begun).size).toBe(300);
      expect([...attempts]).toEqual([1]);
      expect(await servers.jobs.count(queues.at(-1) as string)).toMatchObject({ ready: 0 });
    },
  );
});

test(
  'prefetched jobs that never wait for I/O leave turns to the event loop',
  { tags: ['no-server'] },
  async () => {
    const fixture = new WorkerFixture();
    await fixture.queue.pushMany(Array.from({ length: 600 }, (_, n) => new LabelledJob(String(n))));
    const worker = fixture.worker({ prefetch: 200 });
    fixture.handler = (_, { label }) => {
      if (label === '300') setTimeout(() => worker.stop(), 0);
      if (Number(label) >= 300) blockEventLoop(11);
    };
    await worker.run();
    expect(fixture.begun.length).toBeLessThan(305);
  },
);

test(
  'a worker with many listeners for its stop causes no warning about a leak',
  { tags: ['no-server'] },
  async () => {
    const warn = vi.spyOn(process, 'emitWarning');
    onTestFinished(() => warn.mockRestore());
    const worker = new WorkerFixture().worker();
    await Promise.all(Array.from({ length: 12 }, (_, n) => worker.processNext(0.05, [`queue-${n}`])));
    expect(warn).not.toHaveBeenCalled();
  },
);
