import { randomBytes } from 'node:crypto';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { acquirePermits, type QueueLimits, type StateStore } from '../../../lib/contract/index.js';
import { sleep } from '../../../lib/internal/time.js';
import { eventually } from '../../support/eventually.js';
import { FeatureFixture, wrap } from '../../support/feature-fixture.js';
import { describeOnEachSite } from '../../support/feature-sites.js';
import { type Handler, LabelledJob } from '../../support/worker/worker-fixture.js';

describeOnEachSite(
  'limits through the state store',
  (servers) => {
    const fixtures: FeatureFixture[] = [];
    let queue: string;

    function process(limits: QueueLimits, handler?: Handler): FeatureFixture {
      const fixture = new FeatureFixture(servers, { limits: { [queue]: limits } });
      if (handler !== undefined) fixture.handler = handler;
      fixtures.push(fixture);
      return fixture;
    }

    async function drain(count: number, limits: QueueLimits, handler: Handler): Promise<void> {
      const jobs = Array.from({ length: count }, (_, index) => new LabelledJob(`${index}`));
      await process({}).queue.pushMany(jobs, { queue, maxAttempts: 1 });
      const workers = Array.from({ length: 4 }, () => process(limits, handler));
      for (const worker of workers) worker.start({ queues: [queue], concurrency: 10 });
      await eventually(
        'all jobs',
        () => workers.flatMap((each) => each.logged('job.succeeded')).length === count,
      );
      expect(workers.flatMap(({ begun }) => begun)).toHaveLength(count);
    }

    beforeEach(() => void (queue = `q${randomBytes(6).toString('hex')}`));
    afterEach(() => Promise.all(fixtures.splice(0).map((fixture) => fixture.stop())));

    it('run as many jobs at a time as the concurrency allows, on four workers', async () => {
      let [running, most] = [0, 0];
      await drain(24, { concurrency: 3 }, async () => {
        most = Math.max(most, (running += 1));
        await eventually('three running jobs', () => most >= 3);
        await sleep(20);
        running -= 1;
      });
      expect(most).toBe(3);
    });

    it('follow an override from a process that does not list the queue, also after a deploy', async () => {
      const { admin, queue: producer } = new FeatureFixture(servers);
      await expect(admin.setLimits(queue, { rate: null })).rejects.toMatchObject({
        code: 'QUEUE_NOT_ADMINISTRABLE',
      });
      await producer.pushMany(
        [...'abc'].map((label) => new LabelledJob(label)),
        { queue },
      );
      const first = process({ rate: { max: 1, perSeconds: 86_400 } });
      first.start({ queues: [queue] });
      await eventually('the first job', () => first.begun.length === 1);
      await admin.setLimits(queue, { rate: { max: 100, perSeconds: 1 } });
      await eventually('the other jobs', () => first.logged('job.succeeded').length === 3);
      await first.stop();
      const second = process({ concurrency: 2 });
      await producer.push(new LabelledJob('d'), { queue });
      second.start({ queues: [queue] });
      await eventually('the next job', () => second.begun.length === 1);
      expect(await admin.limits(queue)).toMatchObject({
        limits: { concurrency: 2, rate: { max: 100 } },
        configured: { concurrency: 2 },
      });
      await admin.resetLimits(queue);
      expect((await admin.limits(queue)).limits).toEqual({ concurrency: 2 });
    });

    it('start no job before the rate allows it, and spend no attempt', async () => {
      const starts: number[] = [];
      const attempts = new Set<number>();
      const begin = Date.now();
      await drain(100, { rate: { max: 100, perSeconds: 1 } }, (delivery) => {
        starts.push(Date.now() - begin);
        attempts.add(delivery.attempts);
      });
      expect(starts.filter((ms, index) => index + 1 > 11 + (ms + 1) / 10)).toEqual([]);
      expect([...attempts]).toEqual([1]);
    });

    it('run a job with one attempt once, after it was blocked 50 times and its worker stopped', async () => {
      const { connection, queue: producer } = process({});
      await producer.push(new LabelledJob('a'), { queue, maxAttempts: 1 });
      const refusal = { starts: 0, permits: 0, heldBy: 'rate' } as const;
      const { store } = connection.state('');
      const first = process({});
      let blocked = 0;
      // Another worker always takes the start just before this one asks for it.
      const acquire: StateStore['acquire'] = async (kind, name, request) =>
        request.starts === 0
          ? acquirePermits(store, kind, name, request)
          : { ...refusal, waitMs: (blocked += 1) > 50 ? 60_000 : 1 };
      Object.assign(first.connection.state(''), {
        store: wrap(store, { acquire }),
      });
      const worker = first.worker({ queues: [queue] });
      const result = worker.run();
      await eventually('50 refusals', () => blocked > 50);
      worker.stop();
      expect(await result).toMatchObject({ exitCode: 0 });
      const second = process({});
      second.start({ queues: [queue] });
      await eventually('the run', () => second.logged('job.succeeded').length > 0);
      expect([...first.begun, ...second.begun]).toEqual(['a']);
    });

    it(
      'give a backlog 95 percent of 100 per second on four workers',
      { tags: ['release', 'alone'] },
      async () => {
        const starts: number[] = [];
        await drain(1_100, { rate: { max: 100, perSeconds: 1, burst: 11 } }, () =>
          starts.push(performance.now()),
        );
        expect(1_000_000 / ((starts.at(-1) as number) - (starts[99] as number))).toBeGreaterThan(95);
      },
    );
  },
  (backend) => backend === 'rabbitmq' || backend === 'sqs',
);
