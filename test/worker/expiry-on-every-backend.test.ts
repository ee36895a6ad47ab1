import { expect, it } from 'vitest';
import { asRabbitMqReceipt } from '../../lib/backends/rabbitmq/settle.js';
import { CLOCK, DeferJobException, keepsFailedJobs } from '../../lib/contract/index.js';
import type { Feature } from '../../lib/queue/index.js';
import { waitFor } from '../support/eventually.js';
import { wrap } from '../support/feature-fixture.js';
import { describeOnEachSite } from '../support/feature-sites.js';
import { WorkerFixture } from '../support/worker/worker-fixture.js';

describeOnEachSite('expiry', (servers, backend) => {
  /** The clock of the producer and the worker, which does not move that of the server. */
  async function pushed(queue: string, features: Feature[] = [], group?: string) {
    const clock = { ms: Date.now() };
    const fixture = new WorkerFixture(
      wrap(servers.jobs, { [CLOCK]: () => clock.ms }),
      undefined,
      null,
      features,
    );
    const id = (await fixture.push('a', { queue, group, expiresInSeconds: 60, maxAttempts: 3 })) as string;
    const deliver = async (seconds: number): Promise<void> => {
      clock.ms += seconds * 1_000;
      expect(await fixture.worker({ queues: [queue] }).processNext(20)).toBe(true);
    };
    return { fixture, id, deliver };
  }

  const groups = backend === 'sqs' || backend === 'rabbitmq' ? [undefined] : [undefined, 'acme'];

  it.each(groups)('fails a job that was requeued before it started (group: %s)', async (group) => {
    let requeues = 2;
    const requeue: Feature = {
      beforeRun: () => (requeues-- > 0 ? { action: 'requeue', error: null, delaySeconds: 0 } : undefined),
    };
    const { fixture, id, deliver } = await pushed('requeued', [requeue], group);
    for (const seconds of [0, 0, 61]) await deliver(seconds);
    expect(fixture.begun).toEqual([]);
    expect(fixture.logged('job.failed')).toMatchObject([{ id, cause: 'fatal' }]);
  });

  it.each([
    ['retried', new Error('no')],
    ['deferred', new DeferJobException(0)],
  ])('runs a job that is %s', async (queue, error) => {
    const { fixture, deliver } = await pushed(queue);
    fixture.handler = () => fixture.begun.length === 1 && Promise.reject(error);
    for (const seconds of [0, 61]) await deliver(seconds);
    expect(fixture.begun).toEqual(['a', 'a']);
  });

  it.runIf(backend === 'rabbitmq')('runs a job that the broker redelivers', async () => {
    const { fixture, deliver } = await pushed('redelivered');
    const item = await waitFor('the job', async () => (await servers.jobs.reserve(['redelivered'], 1))[0]);
    const { channel, message } = asRabbitMqReceipt(item.receipt);
    channel.requeue(message);
    await deliver(61);
    expect(fixture.begun).toEqual(['a']);
  });

  it.runIf(backend !== 'sqs')('runs an expired job that an operator retries', async () => {
    const { fixture, id, deliver } = await pushed('operator');
    await deliver(61);
    expect(fixture.begun).toEqual([]);
    expect(keepsFailedJobs(servers.jobs) && (await servers.jobs.retryFailed(id, 'operator'))).toBe('retried');
    await deliver(0);
    expect(fixture.begun).toEqual(['a']);
  });
});
