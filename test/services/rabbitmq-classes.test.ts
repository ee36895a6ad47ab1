// RabbitMQ deals jobs out in turn, also to the workers that lack their class.
import { describe, expect, it, onTestFinished } from 'vitest';
import { connectQueue, defineJob } from '../../lib/index.js';
import { rabbitmq } from '../../lib/rabbitmq.js';
import { deferred, waitFor } from '../support/eventually.js';
import { LogLines } from '../support/log-lines.js';
import { LONG_TIMEOUTS } from '../support/rabbitmq/queue.js';
import { newVhost } from '../support/rabbitmq/servers.js';
import { isTested } from '../support/servers.js';

const Invoice = defineJob<{ isLong?: true }>('Invoice');
const Mail = defineJob<{ isLong?: true }>('Mail');

/** Returns a function that connects a service with one class. A long job runs until the test ends. */
async function sharedBroker() {
  const vhost = await newVhost();
  onTestFinished(() => vhost.remove());
  return async (Job) => {
    const log = new LogLines();
    const client = await connectQueue(rabbitmq({ url: vhost.url.href, ...LONG_TIMEOUTS }), { logger: log });
    const gate = deferred();
    onTestFinished(() => (gate.resolve(), client.close()));
    let started = 0;
    client.handle(Job, ({ data }) => ((started += 1), data.isLong && gate.promise));
    return Object.assign(client, {
      started: (count: number) => waitFor(`${count} jobs`, () => started === count),
      postponed: () => log.event('job.not-rebuilt').length,
    });
  };
}

describe.runIf(isTested('rabbitmq'))('a worker that has postponed a job (rabbitmq)', () => {
  it.each([
    { queues: ['default'], isBusy: false },
    { queues: ['default'], isBusy: true },
    { queues: ['first', 'default'], isBusy: false },
  ])('gets no more jobs while another worker has room for them: %j', async ({ queues, isBusy }) => {
    const service = await sharedBroker();
    const [mailer, billing] = [await service(Mail), await service(Invoice)];
    await mailer.workers.start({ queues, concurrency: 10 });
    if (isBusy) await mailer.queue.push(new Mail({ isLong: true }));
    await mailer.queue.push(new Invoice({}));
    await waitFor('the postponement', () => mailer.postponed() > 0);
    await billing.workers.start({ queues, concurrency: 10 });
    await billing.started(1);
    const before = mailer.postponed();

    for (let count = 2; count <= 10; count += 1) {
      await mailer.queue.push(new Invoice({}));
      await billing.started(count);
    }

    expect(mailer.postponed()).toBe(before);
  });

  it('keeps no job waiting behind a long one', async () => {
    const service = await sharedBroker();
    const [first, second] = [await service(Mail), await service(Mail)];
    await first.queue.pushMany([new Invoice({}), new Mail({ isLong: true }), new Mail({})]);
    await first.workers.start({ concurrency: 1 });
    await first.started(1);

    await second.workers.start({ concurrency: 1 });

    await second.started(1);
    expect(first.postponed()).toBeGreaterThan(0);
  });
});
