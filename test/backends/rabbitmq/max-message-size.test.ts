// @module-tag release
// It starts a broker.
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { UnserializableJobException } from '../../../lib/contract/index.js';
import { newJob } from '../../support/backends/jobs.js';
import { newPrivateRabbitmq, type PrivateRabbitmq } from '../../support/rabbitmq/private-server.js';
import { drainAll, nextItem, openRabbitMq, settleOne } from '../../support/rabbitmq/queue.js';
import { isTested } from '../../support/servers.js';

const LIMIT = 4_000;
const TOO_LARGE = {
  status: 'refused',
  error: expect.objectContaining({
    name: UnserializableJobException.name,
    message: expect.stringContaining(`${LIMIT}`),
  }),
};

function jobOf(bytes: number, delaySeconds = 0) {
  const job = newJob({ delaySeconds });
  return { ...job, body: job.body.padEnd(bytes) };
}

describe.runIf(isTested('rabbitmq'))('a job above max_message_size', () => {
  let server: PrivateRabbitmq;
  beforeAll(async () => {
    server = await newPrivateRabbitmq([`max_message_size = ${LIMIT}`]);
    await server.start();
  }, 180_000);
  afterAll(() => server.remove());

  it.each([
    ['classic', 0],
    ['classic', 1],
    ['quorum', 0],
  ] as const)('is rejected alone on a %s queue with a delay of %i', async (queueType, delaySeconds) => {
    const backend = await openRabbitMq(server.url, {
      queuePrefix: `${queueType}-${delaySeconds}-`,
      queueType,
    });
    const sizes = [0, 0, 2_000, LIMIT, 0, 9_000, 0, LIMIT + 1, 3_000, 300_000, 0];
    // The limit is unknown in the first round, and known in the second.
    for (const _ of [1, 2]) {
      const jobs = sizes.map((bytes) => jobOf(bytes, delaySeconds));
      expect(await backend.store(jobs)).toEqual(
        sizes.map((bytes) => (bytes > LIMIT ? TOO_LARGE : { status: 'applied' })),
      );
      const stored = jobs.filter(({ body }) => body.length <= LIMIT);
      expect([...(await drainAll(backend, 'mail', stored.length))]).toEqual(stored.map(({ id }) => [id, 1]));
    }
  });

  it('as a follow-up leaves the job before it in its queue', async () => {
    const backend = await openRabbitMq(server.url, { queuePrefix: 'follow-up-' });
    const job = newJob();
    await backend.store([job]);
    const { receipt } = await nextItem(backend, 'mail');
    const outcome = await settleOne(backend, { operation: 'ack', receipt, followUps: [jobOf(LIMIT + 1)] });
    expect(outcome).toMatchObject({ status: 'unknown', error: { cause: TOO_LARGE.error } });
    expect(await drainAll(backend, 'mail', 1)).toEqual(new Map([[job.id, 1]]));
  });
});
