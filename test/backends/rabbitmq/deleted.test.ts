import type { Channel } from 'amqplib';
import { describe, expect, it } from 'vitest';
import { deadQueueName } from '../../../lib/backends/rabbitmq/topology.js';
import { waitFor } from '../../support/eventually.js';
import { idOf, newJob } from '../../support/backends/jobs.js';
import { openRabbitMq, plainChannel, settleOne, useVhost } from '../../support/rabbitmq/queue.js';
import { isTested } from '../../support/servers.js';

const FAILURE = { cause: 'fatal', error: 'Error', message: '', stack: null } as const;

/** What is deleted, and the delay of a job that needs it afterwards. */
const deletions: readonly [what: string, delaySeconds: number, parts: string[]][] = [
  ['the queue of an undelayed job', 0, ['q']],
  ['the queue behind the ladder', 1, ['q']],
  ['the tier that a job enters by', 2, ['q.delay.2s']],
  ['queue and tier', 3, ['q', 'q.delay.1s', 'q.delay.2s']],
];

/** Returns the ids of the jobs in a queue, and requeues them. */
async function arrivedOn(channel: Channel, queue: string): Promise<Set<string>> {
  const ids = new Set<string>();
  for (;;) {
    const message = await channel.get(queue);
    if (message === false) break;
    ids.add(idOf({ body: message.content }));
  }
  channel.nackAll(true);
  return ids;
}

describe.runIf(isTested('rabbitmq'))('a topology that is deleted while in use', () => {
  const vhost = useVhost();

  it.each(deletions)('%s is declared again, and the job arrives', async (what, delaySeconds, parts) => {
    const queuePrefix = `test-${what.replaceAll(' ', '-')}-`;
    const pusher = await openRabbitMq(vhost.url, { queuePrefix });
    const channel = await plainChannel(vhost.url);
    const [before] = await pusher.store([newJob({ queue: 'q', delaySeconds })]);
    expect(before).toEqual({ status: 'applied' });
    for (const part of parts) await channel.deleteQueue(`${queuePrefix}${part}`);

    const job = newJob({ queue: 'q', delaySeconds });
    expect(await pusher.store([job])).toEqual([{ status: 'applied' }]);
    // No worker runs yet, because it would declare the queue and hide that it was missing.
    await waitFor('the job', async () => (await arrivedOn(channel, `${queuePrefix}q`)).has(job.id));
  });

  // The delay is long because a held job must be confirmed within its delay.
  it.each([
    ['the queue behind a hold queue', 'q', 2],
    ['a hold queue', 'q.deferred.3600000', 1],
  ])('%s is declared again by the next delayed push', async (what, part, held) => {
    const queuePrefix = `test-${what.replaceAll(' ', '-')}-`;
    const pusher = await openRabbitMq(vhost.url, { queuePrefix, delays: 'hold' });
    const channel = await plainChannel(vhost.url);
    const push = () => pusher.store([newJob({ queue: 'q', delaySeconds: 3_600 })]);
    expect(await push()).toEqual([{ status: 'applied' }]);
    await channel.deleteQueue(`${queuePrefix}${part}`);
    expect(await push()).toEqual([{ status: 'applied' }]);
    expect(await channel.checkQueue(`${queuePrefix}q`)).toMatchObject({ messageCount: 0 });
    expect(await channel.checkQueue(`${queuePrefix}q.deferred.3600000`)).toMatchObject({
      messageCount: held,
    });
  });

  it('a deleted ladder exchange fails only the push that used it, with an unknown outcome', async () => {
    const pusher = await openRabbitMq(vhost.url, { queuePrefix: 'test-exchange-' });
    const channel = await plainChannel(vhost.url);
    await pusher.store([newJob({ queue: 'q', delaySeconds: 2 })]);
    await channel.deleteExchange('test-exchange-q.delay.2s.in');
    const [delayed, direct] = await pusher.store([
      newJob({ queue: 'q', delaySeconds: 2 }),
      newJob({ queue: 'q' }),
    ]);
    expect(delayed?.status).toBe('unknown');
    expect(delayed).toHaveProperty('error.message', expect.stringContaining('NOT_FOUND'));
    expect(direct).toEqual({ status: 'applied' });
    expect(await pusher.store([newJob({ queue: 'q', delaySeconds: 2 })])).toEqual([{ status: 'applied' }]);
  });

  it('the dead-letter queue is declared again for the next failure', async () => {
    const queuePrefix = 'test-dead-';
    const backend = await openRabbitMq(vhost.url, { queuePrefix });
    const channel = await plainChannel(vhost.url);
    const jobs = [newJob({ queue: 'q' }), newJob({ queue: 'q' })];
    await backend.store(jobs);
    const [first, second] = await backend.reserve(['q'], 2);
    await settleOne(backend, { operation: 'fail', receipt: first?.receipt, failure: FAILURE });
    await channel.deleteQueue(deadQueueName(`${queuePrefix}q`));
    const failed = await settleOne(backend, {
      operation: 'fail',
      receipt: second?.receipt,
      failure: FAILURE,
    });
    expect(failed).toEqual({ status: 'applied' });
    const { jobs: kept } = await backend.listFailed({ queue: 'q', limit: 10 });
    expect(kept.map(({ id }) => id)).toEqual([jobs[1]?.id]);
  });

  it('deliveries of other queues are not lost with a queue that is deleted', async () => {
    const queuePrefix = 'test-others-';
    const backend = await openRabbitMq(vhost.url, { queuePrefix });
    const channel = await plainChannel(vhost.url);
    await backend.store([newJob({ queue: 'kept' }), newJob({ queue: 'q' })]);
    const held = await backend.reserve(['kept', 'q'], 2);
    await channel.deleteQueue(`${queuePrefix}q`);
    expect(await backend.reserve(['q', 'kept'], 1)).toEqual([]);
    expect(held.map(({ lost }) => lost?.aborted)).toEqual([false, true]);
    const acks = held.map(({ receipt }) => ({ operation: 'ack', receipt, followUps: [] }) as const);
    expect(await backend.settle(acks)).toEqual([{ status: 'applied' }, { status: 'stale' }]);
    expect(await backend.reserve(['q', 'kept'], 1)).toEqual([]);
  });
});
