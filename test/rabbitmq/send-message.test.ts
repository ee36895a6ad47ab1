import { expect, test, vi } from 'vitest';
import type { RabbitMqBackendParts } from '../../lib/backends/rabbitmq/rabbitmq-backend-parts.js';
import { sendMessage } from '../../lib/backends/rabbitmq/send-message.js';
import { messageOf } from '../../lib/backends/rabbitmq/store-jobs.js';
import { newJob } from '../support/new-job.js';

test('the copy of a delivery that is lost while a quorum queue starts is not published again', async () => {
  let isHeld = true;
  const publish = vi.fn(async () => {
    setTimeout(() => (isHeld = false));
    return { status: 'unknown', cause: new Error('message nacked') };
  });
  const parts = {
    settings: { confirmTimeoutMs: 60_000, topology: { queueType: 'quorum', prefix: '' } },
    publishing: { session: async () => ({ declarations: { work: vi.fn() }, direct: { publish } }) },
  } as unknown as RabbitMqBackendParts;
  const sent = await sendMessage(parts, 'release()', messageOf(newJob(), null), () => isHeld);
  expect(sent.status).toBe('refused');
  expect(publish).toHaveBeenCalledTimes(1);
});
