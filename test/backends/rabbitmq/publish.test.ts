// @module-tag no-server
import { expect, test, vi } from 'vitest';
import type { Connection } from '../../../lib/backends/rabbitmq/connection.js';
import { messageOf, sendMessage } from '../../../lib/backends/rabbitmq/publish.js';
import { newJob } from '../../support/backends/jobs.js';

const NACK = { status: 'unknown', cause: new Error('message nacked') };

function quorumConnection(publish: (message: { confirmBy: number }) => Promise<unknown>): Connection {
  const topology = { queueType: 'quorum', queuePrefix: '', delays: 'hold', holdGranularityMs: 1_000 };
  const declarations = { workQueue: vi.fn(), delayRoute: () => performance.now() };
  return {
    settings: { confirmTimeoutMs: 60_000, ...topology },
    session: async () => ({ declarations, direct: { publish } }),
  } as unknown as Connection;
}

test('the copy of a delivery that is lost while a quorum queue starts is not published again', async () => {
  let isHeld = true;
  const publish = vi.fn(async () => {
    setTimeout(() => (isHeld = false));
    return NACK;
  });
  const sent = await sendMessage(
    quorumConnection(publish),
    'release()',
    messageOf(newJob(), null),
    () => isHeld,
  );
  expect(sent.status).toBe('refused');
  expect(publish).toHaveBeenCalledTimes(1);
});

test('a message that a hold queue rejects may be stored, because that queue is always classic', async () => {
  const publish = vi.fn(async () => NACK);
  const sent = await sendMessage(
    quorumConnection(publish),
    'push()',
    messageOf(newJob({ delaySeconds: 5 }), null),
  );
  expect(sent.status).toBe('unknown');
  expect(publish).toHaveBeenCalledTimes(1);
});

test('a publish to a hold queue must be confirmed within the delay, however long confirmTimeoutMs is', async () => {
  const publish = vi.fn(async (_message: { confirmBy: number }) => ({ status: 'confirmed' }));
  await sendMessage(quorumConnection(publish), 'push()', messageOf(newJob({ delaySeconds: 5 }), null));
  expect(publish.mock.calls[0]?.[0].confirmBy).toBeLessThanOrEqual(performance.now() + 5_000);
});
