import { describe, expect, it } from 'vitest';
import { idOf, newJob } from '../../support/backends/jobs.js';
import {
  drainAll,
  nextItem,
  openRabbitMq,
  openWire,
  settleOne,
  useVhost,
} from '../../support/rabbitmq/queue.js';
import { isTested } from '../../support/servers.js';

describe.runIf(isTested('rabbitmq'))('an ack with follow-ups', () => {
  const vhost = useVhost();

  it('stores each follow-up in its queue, and removes the acked job', async () => {
    const backend = await openRabbitMq(vhost.url, { queuePrefix: 'test-stored-' });
    const job = newJob();
    const followUps = [newJob(), newJob({ queue: 'later' })];
    await backend.store([job]);
    const { receipt } = await nextItem(backend, 'mail');
    expect(await settleOne(backend, { operation: 'ack', receipt, followUps })).toEqual({ status: 'applied' });
    expect(await drainAll(backend, 'mail', 1)).toEqual(new Map([[followUps[0]?.id, 1]]));
    expect(await drainAll(backend, 'later', 1)).toEqual(new Map([[followUps[1]?.id, 1]]));
  });

  it('requeues the job if a follow-up is not confirmed', async () => {
    const wire = await openWire(vhost.url);
    const options = { queuePrefix: 'test-lost-' };
    const backend = await openRabbitMq(wire.through(vhost.url), options);
    const job = newJob();
    await backend.store([job]);
    const { receipt } = await nextItem(backend, 'mail');
    const lost = wire.lose('request');
    const outcome = await settleOne(backend, { operation: 'ack', receipt, followUps: [newJob()] });
    expect(outcome.status).toBe('unknown');
    await lost;
    const witness = await openRabbitMq(vhost.url, options);
    expect(idOf(await nextItem(witness, 'mail'))).toBe(job.id);
  });
});
