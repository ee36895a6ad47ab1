import { expect, test, vi } from 'vitest';
import type { RabbitMqBackendParts } from '../../lib/backends/rabbitmq/rabbitmq-backend-parts.js';
import { sendMessage } from '../../lib/backends/rabbitmq/send-message.js';
import { messageOf } from '../../lib/backends/rabbitmq/store-jobs.js';
import { newJob } from '../support/new-job.js';

const NACK = { status: 'unknown', cause: new Error('message nacked') };

function quorumParts(publish: (message: { confirmBy: number }) => Promise<unknown>): RabbitMqBackendParts {
  const topology = { queueType: 'quorum', prefix: '', delays: 'hold', holdGranularityMs: 1_000 };
  const declarations = { work: vi.fn(), wait: () => performance.now() };
  return {
    settings: { confirmTimeoutMs: 60_000, topology },
    publishing: { session: async () => ({ declarations, direct: { publish } }) },
  } as unknown as RabbitMqBackendParts;
}

test('the copy of a delivery that is lost while a quorum queue starts is not published again', async () => {
  let isHeld = true;
  const publish = vi.fn(async () => {
    setTimeout(() => (isHeld = false));
    return NACK;
  });
  const sent = await sendMessage(quorumParts(publish), 'release()', messageOf(newJob(), null), () => isHeld);
  expect(sent.status).toBe('refused');
  expect(publish).toHaveBeenCalledTimes(1);
});

test('what a hold queue refuses may be stored: it is classic beside quorum queues too', async () => {
  const publish = vi.fn(async () => NACK);
  const sent = await sendMessage(
    quorumParts(publish),
    'push()',
    messageOf(newJob({ delaySeconds: 5 }), null),
  );
  expect(sent.status).toBe('unknown');
  expect(publish).toHaveBeenCalledTimes(1);
});

test('a publish to a hold queue must be confirmed within the delay, however long confirmTimeoutMs is', async () => {
  const publish = vi.fn(async (_message: { confirmBy: number }) => ({ status: 'confirmed' }));
  await sendMessage(quorumParts(publish), 'push()', messageOf(newJob({ delaySeconds: 5 }), null));
  expect(publish.mock.calls[0]?.[0].confirmBy).toBeLessThanOrEqual(performance.now() + 5_000);
});
