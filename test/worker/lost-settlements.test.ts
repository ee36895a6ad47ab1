import { afterAll, describe, expect, onTestFinished, test } from 'vitest';
import {
  JobFailedPermanently,
  JobReleased,
  JobSettlementLost,
  JobSettlementUnknown,
  JobSucceeded,
} from '../../lib/events/index.js';
import { openRedisHarness } from '../support/conformance/redis-harness.js';
import { openSqlServerHarness } from '../support/conformance/sql-server-harness.js';
import { isTested } from '../support/servers.js';
import { driverNamed } from '../support/sql/servers.js';
import { LabelledJob, WorkerFixture } from '../support/worker/worker-fixture.js';

const OUTCOMES = [JobSucceeded, JobReleased, JobFailedPermanently, JobSettlementLost, JobSettlementUnknown];

const HARNESSES = {
  postgres: () => openSqlServerHarness(driverNamed('postgresql')),
  mariadb: () => openSqlServerHarness(driverNamed('mariadb')),
  redis: () => openRedisHarness(),
};

const ENDINGS = [
  { event: 'JobSucceeded', maxAttempts: 1, counts: { ready: 1, failed: 0 } },
  { event: 'JobReleased', maxAttempts: 2, counts: { ready: 1, failed: 0 } },
  { event: 'JobFailedPermanently', maxAttempts: 1, counts: { ready: 0, failed: 1 } },
];

describe.each(Object.keys(HARNESSES).filter(isTested))('a worker on %s', async (name) => {
  const { harness, close } = await HARNESSES[name]();
  afterAll(close);

  describe.each(['request', 'answer'] as const)('whose connection breaks and loses the %s', (lost) => {
    test.each(ENDINGS)(
      'applies the settlement once and emits $event',
      async ({ event, maxAttempts, counts }) => {
        const store = await harness.open({ leaseSeconds: 600 });
        onTestFinished(() => store.close());
        const fixture = new WorkerFixture(store.backend);
        const queue = `${lost}-${event}`;
        await fixture.queue.chain([new LabelledJob('first'), new LabelledJob('next')], {
          queue,
          maxAttempts,
        });
        fixture.handler = async () => {
          await store.silence(lost);
          if (event !== 'JobSucceeded') throw new Error('no');
        };
        await fixture.worker({ queues: [queue] }, OUTCOMES).processNext(30);
        expect(fixture.eventNames).toEqual([event]);
        expect(await fixture.queue.counts(queue)).toMatchObject({ ...counts, reserved: 0 });
      },
    );
  });
});
