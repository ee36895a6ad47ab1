import { readFileSync } from 'node:fs';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { DeliveryChannel } from '../../../lib/backends/rabbitmq/delivery-channel.js';
import type { RabbitMqBackend } from '../../../lib/backends/rabbitmq/rabbitmq.backend.js';
import { deadQueueName, quorumDeadQueueName } from '../../../lib/backends/rabbitmq/topology.js';
import type { RabbitMqOptions } from '../../../lib/rabbitmq.js';
import { waitFor } from '../../support/eventually.js';
import { newJob } from '../../support/backends/jobs.js';
import {
  drain,
  nextItem,
  openRabbitMq,
  openWire,
  plainChannel,
  plainConnection,
  settleOne,
  useVhost,
} from '../../support/rabbitmq/queue.js';
import { isTested } from '../../support/servers.js';

const FAILURE = { cause: 'exhausted', error: 'Error', message: 'no', stack: null } as const;
const DAY_MS = 86_400_000;
const all = { queue: 'q', limit: 100 };

describe.runIf(isTested('rabbitmq'))('dead letters', () => {
  const vhost = useVhost();

  const open = (options: RabbitMqOptions): Promise<RabbitMqBackend> => openRabbitMq(vhost.url, options);

  /** Ids of jobs that failed, oldest first. */
  async function failedJobs(backend: RabbitMqBackend, count: number): Promise<string[]> {
    const jobs = Array.from({ length: count }, () => newJob({ queue: 'q' }));
    await backend.store(jobs);
    for (const { receipt } of await backend.reserve(['q'], count)) {
      await settleOne(backend, { operation: 'fail', receipt, failure: FAILURE });
    }
    return jobs.map(({ id }) => id);
  }

  it.each(['classic', 'quorum'] as const)(
    'of a %s queue keep their order, however often they are read',
    async (queueType) => {
      const backend = await open({ queuePrefix: `test-order-${queueType}-`, queueType });
      const ids = await failedJobs(backend, 5);
      const seen = await Promise.all([
        backend.listFailed(all),
        backend.findFailed(ids[3] as string, 'q'),
        backend.listFailed({ ...all, limit: 2 }),
        backend.listFailed(all),
      ]);
      const [whole, found, two, again] = seen;
      expect(whole.jobs.map(({ id }) => id)).toEqual(ids);
      expect(found?.id).toBe(ids[3]);
      expect(two.jobs.map(({ id }) => id)).toEqual(ids.slice(0, 2));
      expect(again.jobs.map(({ id }) => id)).toEqual(ids);
      expect(await backend.count('q')).toMatchObject({ ready: 0, failed: 5 });
    },
  );

  it('stop being retried by retryAll() even if each job fails again at once', async () => {
    const backend = await open({ queuePrefix: 'test-again-' });
    const worker = await open({ queuePrefix: 'test-again-' });
    await failedJobs(backend, 20);
    const consumption = await worker.consume('q', {
      prefetch: 1,
      onItem: ({ receipt }) => void settleOne(worker, { operation: 'fail', receipt, failure: FAILURE }),
      onLost: () => undefined,
    });
    expect(await backend.retryAllFailed('q')).toEqual({ retried: 20, duplicates: 0 });
    await waitFor('all to fail again', async () => (await backend.count('q')).failed === 20);
    await consumption.stop();
  });

  it('include an expired job, which can be retried', async () => {
    const backend = await open({ queuePrefix: 'test-ttl-', messageTtl: 50 });
    const job = newJob({ queue: 'q' });
    await backend.store([job]);
    const expired = await waitFor('the dead letter', async () => (await backend.listFailed(all)).jobs[0]);
    expect(expired).toMatchObject({ id: job.id, failure: { error: 'MessageExpired' } });
    expect(Math.abs(Date.now() - expired.failedAt.getTime())).toBeLessThan(60_000);
    const keeping = await open({ queuePrefix: 'test-ttl-', messageTtl: 50 });
    expect(await keeping.retryFailed(job.id, 'q')).toBe('retried');
    await waitFor('its second death', async () => (await backend.findFailed(job.id, 'q')) !== null);
  });

  it('keep the id of their push through a delay and a release', async () => {
    const backend = await open({ queuePrefix: 'test-id-' });
    const job = newJob({ queue: 'q', delaySeconds: 1 });
    await backend.store([job]);
    const { receipt } = await nextItem(backend, 'q');
    await settleOne(backend, { operation: 'release', receipt, delaySeconds: 0, changes: {} });
    const again = await nextItem(backend, 'q');
    await settleOne(backend, { operation: 'fail', receipt: again.receipt, failure: FAILURE });
    expect((await backend.listFailed(all)).jobs).toMatchObject([{ id: job.id }]);
  });

  it('from other programs get an id, and can be forgotten by it', async () => {
    const backend = await open({ queuePrefix: 'test-stranger-' });
    await failedJobs(backend, 1);
    const channel = await plainChannel(vhost.url);
    channel.sendToQueue('test-stranger-q.dead', Buffer.from([0xff, 0xfe]));
    const { jobs } = await waitFor('both', async () => {
      const page = await backend.listFailed(all);
      return page.jobs.length === 2 && page;
    });
    const strange = jobs[1];
    expect(strange).toMatchObject({ failure: { cause: 'fatal', error: 'Unknown' }, failedAt: new Date(0) });
    expect(Buffer.from(strange?.body as Uint8Array)).toEqual(Buffer.from([0xff, 0xfe]));
    expect(await backend.forgetFailed(strange?.id as string, 'q')).toBe(true);
    expect((await backend.listFailed(all)).jobs.map(({ id }) => id)).toEqual([jobs[0]?.id]);
  });

  const listed = async (backend: RabbitMqBackend) => (await backend.listFailed(all)).jobs.map(({ id }) => id);

  /** Runs `work` with the clock of this process set back. */
  async function daysAgo<T>(days: number, work: () => Promise<T>): Promise<T> {
    vi.useFakeTimers({ toFake: ['Date'], now: Date.now() - days * DAY_MS });
    return work().finally(() => vi.useRealTimers());
  }

  describe.each(['classic', 'quorum'] as const)('of a %s queue', (queueType) => {
    it('are flushed by age, except those without a time', async () => {
      const backend = await open({ queuePrefix: `test-age-${queueType}-`, queueType });
      await daysAgo(9, () => failedJobs(backend, 50));
      (await plainChannel(vhost.url)).sendToQueue(`test-age-${queueType}-q.dead`, Buffer.from('?'));
      await waitFor('the message', async () => (await backend.count('q')).failed === 51);
      await daysAgo(8, () => failedJobs(backend, 2));
      const recent = await failedJobs(backend, 2);
      expect(await backend.flushFailedBefore(new Date(Date.now() - 7 * DAY_MS), 'q')).toBe(52);
      expect(await listed(backend)).toEqual([expect.any(String), ...recent]);
    });

    it('are deleted oldest first beyond maxCount, also by several workers', async () => {
      const options = { queuePrefix: `test-count-${queueType}-`, queueType };
      const reader = await open(options);
      const old = await failedJobs(reader, 60);
      const limited = { ...options, failedJobs: { queues: { q: { maxCount: 5 } } } };
      const workers = [await open(limited), await open(limited), await open(limited)];
      const newest: string[] = [];
      for (const worker of workers) newest.push(...(await failedJobs(worker, 1)));
      await Promise.all(workers.map((worker) => worker.close()));
      await waitFor('the requeue', async () => (await reader.count('q')).failed! >= 5);
      const last = await open(limited);
      newest.push(...(await failedJobs(last, 1)));
      await last.close();
      const kept = await listed(reader);
      expect(kept).toEqual([old.at(-1), ...newest]);
    });
  });

  it('are deleted after maxAgeSeconds, and have no limit that was not set', async () => {
    const options = { queuePrefix: 'test-max-age-' };
    const reader = await open(options);
    const old = await daysAgo(400, () => failedJobs(reader, 2));
    const failWith = async (failed: RabbitMqOptions['failedJobs']) => {
      const worker = await open({ ...options, failedJobs: failed });
      return failedJobs(worker, 1).finally(() => worker.close());
    };
    const first = await failWith({ maxCount: 100, queues: { other: { maxAgeSeconds: 1 } } });
    await failWith({ queues: { q: false } });
    expect(await listed(reader)).toEqual([...old, ...first]);
    const second = await failWith({ queues: { q: { maxAgeSeconds: 3_600 } } });
    expect(await listed(reader)).toEqual([...first, ...second]);
  });

  it('are not kept with failedJobs: false', async () => {
    const backend = await open({ queuePrefix: 'test-none-', failedJobs: false });
    expect(backend.capabilities.failedJobs).toBe('no');
    await failedJobs(backend, 1);
    expect(await backend.count('q')).toMatchObject({ ready: 0, failed: null });
    const keeping = await open({ queuePrefix: 'test-none-' });
    expect((await keeping.listFailed(all)).jobs).toEqual([]);
  });

  it('stay in place if their retry cannot be published', async () => {
    const backend = await open({ queuePrefix: 'test-refused-' });
    const [id, later = ''] = await failedJobs(backend, 2);
    const channel = await plainChannel(vhost.url);
    await channel.deleteQueue('test-refused-q');
    await channel.assertQueue('test-refused-q', { durable: true, arguments: { 'x-max-priority': 5 } });
    const other = await open({ queuePrefix: 'test-refused-' });
    const retrying = other.retryFailed(id as string, 'q');
    const forgetting = other.forgetFailed(later, 'q');
    await expect(retrying).rejects.toMatchObject({ code: 'QUEUE_CONFIGURATION' });
    expect(await forgetting).toBe(true);
    await expect(retrying).rejects.toThrow('test-refused-q');
    expect((await other.findFailed(id as string, 'q'))?.id).toBe(id);
    expect(await channel.checkQueue('test-refused-q')).toMatchObject({ messageCount: 0 });
  });

  it.each(['classic', 'quorum'] as const)(
    'of a %s queue are read once for concurrent calls',
    async (queueType) => {
      const options = { queuePrefix: `test-shared-${queueType}-`, queueType };
      const ids = await failedJobs(await open(options), 20);
      const wire = await openWire(vhost.url);
      const backend = await openRabbitMq(wire.through(vhost.url), options);
      let reads = 0;
      wire.rewrite(({ method }) => void (reads += method === 'basic.get' ? 1 : 0));
      const [found = '', retried = '', ...forgotten] = ids.slice(10).toReversed();
      expect(
        await Promise.all([
          backend.findFailed(found, 'q'),
          backend.retryFailed(retried, 'q'),
          backend.forgetFailed('unknown', 'q'),
          ...forgotten.map((id) => backend.forgetFailed(id, 'q')),
          backend.retryFailed(retried, 'q'),
        ]),
      ).toMatchObject([{ id: found }, 'retried', false, ...forgotten.map(() => true), 'missing']);
      expect(reads).toBeLessThan(2 * ids.length);
      const left = (await backend.listFailed(all)).jobs.map(({ id }) => id);
      expect(left.sort()).toEqual([...ids.slice(0, 10), found].sort());
      expect([...(await drain(backend, 'q')).keys()]).toEqual([retried]);
    },
  );

  it.each(['classic', 'quorum'] as const)(
    'of a %s queue do not look like a redelivery after a shovel has moved them back',
    async (queueType) => {
      const queuePrefix = `test-shovel-${queueType}-`;
      const backend = await open({ queuePrefix, queueType });
      await failedJobs(backend, 1);
      // A quorum queue counts each read as a delivery.
      await backend.listFailed(all);
      const channel = await plainChannel(vhost.url);
      const workQueue = `${queuePrefix}q`;
      const deadQueue = (queueType === 'quorum' ? quorumDeadQueueName : deadQueueName)(workQueue);
      await channel.consume(deadQueue, (message) => {
        if (message === null) return;
        channel.sendToQueue(workQueue, message.content, message.properties);
        channel.ack(message);
      });
      const item = await new Promise(
        (onItem, onLost) => void backend.consume('q', { prefetch: 1, onItem, onLost }),
      );
      expect(item).toMatchObject({ header: { serial: 1, attempts: 0 } });
    },
  );

  it('are found again although the broker requeues them only after it has confirmed the close', async () => {
    const backend = await open({ queuePrefix: 'test-late-' });
    const [id = ''] = await failedJobs(backend, 1);
    const late = vi.spyOn(DeliveryChannel.prototype, 'close').mockImplementationOnce(async function (
      this: DeliveryChannel,
    ) {
      setTimeout(() => void this.close(), 200);
    });
    onTestFinished(() => late.mockRestore());
    expect(await backend.findFailed(id, 'q')).toMatchObject({ id });
    expect(await backend.retryFailed(id, 'q')).toBe('retried');
  });

  it('are all retried oldest first, without waiting for each confirmation', async () => {
    const ids = await failedJobs(await open({ queuePrefix: 'test-batch-' }), 3);
    const wire = await openWire(vhost.url);
    const backend = await openRabbitMq(wire.through(vhost.url), { queuePrefix: 'test-batch-' });
    const sent: unknown[] = [];
    wire.rewrite(
      ({ method }) => void (method === 'basic.get' || method === 'basic.publish' ? sent.push(method) : null),
    );
    expect(await backend.retryAllFailed('q')).toEqual({ retried: 3, duplicates: 0 });
    expect(sent.slice(-3)).toEqual(ids.map(() => 'basic.publish'));
    expect([...(await drain(backend, 'q')).keys()]).toEqual(ids);
  });

  it('of a quorum queue are all removed when many are retried at once', async () => {
    const options = { queuePrefix: 'test-many-', queueType: 'quorum' } as const;
    const backend = await open(options);
    const jobs = Array.from({ length: 150 }, () => newJob({ queue: 'q' }));
    await backend.store(jobs);
    const items = await backend.reserve(['q'], jobs.length);
    await backend.settle(items.map(({ receipt }) => ({ operation: 'fail', receipt, failure: FAILURE })));
    const wire = await openWire(vhost.url);
    // All acks reach the broker in one burst, right before the request that follows them.
    const acks: Buffer[] = [];
    wire.rewrite(({ method, bytes }) => {
      if (method === 'basic.get' || method === 'channel.close')
        return Buffer.concat([...acks.splice(0), bytes]);
      if (method !== 'basic.ack') return undefined;
      acks.push(bytes);
      return Buffer.alloc(0);
    });
    const retrying = await openRabbitMq(wire.through(vhost.url), options);
    expect(await retrying.retryAllFailed('q')).toEqual({ retried: jobs.length, duplicates: 0 });
    await retrying.close();
    // A quorum queue that is starting rejects its first messages, which are then sent after the others.
    expect(await drain(backend, 'q')).toEqual(new Map(jobs.map(({ id }) => [id, 1])));
    expect(await backend.retryAllFailed('q')).toEqual({ retried: 0, duplicates: 0 });
  });

  it('of a quorum queue are read from the replicated and the classic queue, oldest first', async () => {
    const backend = await open({ queuePrefix: 'test-both-', queueType: 'quorum' });
    const channel = await plainChannel(vhost.url);
    const failLikeAReleasedWorker = async (failedAt: string): Promise<string> => {
      const { id, body } = newJob();
      const { failed } = await backend.count('q');
      channel.sendToQueue('test-both-q.dead', Buffer.from(body), {
        headers: { id, deathReason: 'fatal', failedAt },
      });
      await waitFor('the failed job', async () => (await backend.count('q')).failed === Number(failed) + 1);
      return id;
    };
    const replicated = await failedJobs(backend, 2);
    expect(await channel.checkQueue('test-both-q.quorum.dead')).toMatchObject({ messageCount: 2 });
    const ids = [
      await failLikeAReleasedWorker('2001-01-01'),
      ...replicated,
      await failLikeAReleasedWorker('2999-01-01'),
    ];
    expect((await backend.listFailed(all)).jobs.map(({ id }) => id)).toEqual(ids);
    expect(await backend.retryAllFailed('q')).toEqual({ retried: 4, duplicates: 0 });
    expect([...(await drain(backend, 'q')).keys()]).toEqual(ids);
    await failedJobs(backend, 1);
    await failLikeAReleasedWorker('2001-01-01');
    expect(await backend.flushFailed('q')).toBe(2);
  });

  it('include what the documented policy dead-letters, and survive being read under its delivery limit', async () => {
    const [, documented = ''] =
      /set_policy .* '(\{[^']+)'/.exec(readFileSync('docs/backends/rabbitmq.md', 'utf8')) ?? [];
    // The pattern also matches the dead-letter queues, as a careless one would.
    await vhost.setPolicy('^shop-mail(.quorum.dead)?$', { ...JSON.parse(documented), 'delivery-limit': 1 });
    const options = { queuePrefix: 'shop-', queueType: 'quorum' } as const;
    const backend = await open(options);
    await backend.reserve(['mail'], 1);
    const connection = await plainConnection(vhost.url);
    await waitFor('the fetch to declare the dead-letter queues', async () => {
      const channel = (await connection.createChannel()).on('error', () => undefined);
      const checks = ['shop-mail.dead', 'shop-mail.quorum.dead'].map((name) => channel.checkQueue(name));
      return Promise.all(checks).then(Boolean, () => false);
    });
    const job = newJob({ queue: 'mail' });
    await backend.store([job]);
    for (const _ of [1, 2]) {
      const crashing = await open(options);
      await nextItem(crashing, 'mail');
      await crashing.close();
    }
    await waitFor('the failed job', async () => (await backend.count('mail')).failed === 1);
    for (const _ of [1, 2, 3]) {
      expect((await backend.listFailed({ queue: 'mail', limit: 10 })).jobs).toMatchObject([
        { id: job.id, failure: { cause: 'crash-limit', error: 'DeliveryLimitExceeded' } },
      ]);
    }
    expect(await backend.retryFailed(job.id, 'mail')).toBe('retried');
    expect(await nextItem(backend, 'mail')).toMatchObject({ body: job.body, header: { attempts: 0 } });
  });

  it('include a job that overflowed into them', async () => {
    const backend = await open({ queuePrefix: 'test-overflow-' });
    await failedJobs(backend, 1);
    await backend.flushFailed('q');
    const policy = {
      'max-length': 1,
      'dead-letter-exchange': '',
      'dead-letter-routing-key': 'test-overflow-q.dead',
    };
    await vhost.setPolicy('^test-overflow-q$', policy);
    const dropped = newJob({ queue: 'q' });
    await backend.store([dropped, newJob({ queue: 'q' })]);
    const listed = await waitFor('the failed job', async () => (await backend.listFailed(all)).jobs[0]);
    expect(listed).toMatchObject({ id: dropped.id, failure: { error: 'QueueOverflow' } });
  });
});
