// RabbitMQ deals jobs out in turn, also to the workers that lack their class.
import { describe, expect, it, onTestFinished } from 'vitest';
import { connectQueue, defineJob } from '../../lib/index.js';
import { rabbitmq } from '../../lib/rabbitmq.js';
import { waitFor } from '../support/eventually.js';
import { LogLines } from '../support/log-lines.js';
import { LONG_TIMEOUTS } from '../support/rabbitmq/queue.js';
import { newVhost } from '../support/rabbitmq/servers.js';
import { isTested } from '../support/servers.js';

const Invoice = defineJob<object>('Invoice');
const Mail = defineJob<object>('Mail');

describe.runIf(isTested('rabbitmq'))('a worker that has postponed a job (rabbitmq)', () => {
  it.each([[['default']], [['first', 'default']]])(
    'gets no more jobs of %j while another worker has room for them',
    async (queues) => {
      const vhost = await newVhost();
      onTestFinished(() => vhost.remove());
      let ran = 0;
      async function service(Job) {
        const log = new LogLines();
        const client = await connectQueue(rabbitmq({ url: vhost.url.href, ...LONG_TIMEOUTS }), {
          logger: log,
        });
        onTestFinished(() => client.close());
        client.handle(Job, () => void (ran += 1));
        await client.workers.start({ queues, concurrency: 10 });
        return { queue: client.queue, postponed: () => log.event('job.not-rebuilt').length };
      }
      const mailer = await service(Mail);
      await mailer.queue.push(new Invoice({}));
      await waitFor('the postponement', () => mailer.postponed() > 0);
      await service(Invoice);
      await waitFor('the first invoice', () => ran === 1);
      const before = mailer.postponed();

      for (let count = 2; count <= 10; count += 1) {
        await mailer.queue.push(new Invoice({}));
        await waitFor('the next invoice', () => ran === count);
      }

      expect(mailer.postponed()).toBe(before);
    },
  );
});
