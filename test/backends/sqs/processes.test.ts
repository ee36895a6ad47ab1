import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { Work } from '../../support/apps/work.job.js';
import { optionsOf } from '../../support/conformance/sqs-harness.js';
import { ServerWorkers } from '../../support/processes/server-workers.js';
import { isTested } from '../../support/servers.js';
import { SqsEmulator } from '../../support/sqs/emulator.js';
import { openSqs, type SqsFixture } from '../../support/sqs/queue.js';

const JOBS = 500;
const PROCESSES = 3;

describe.runIf(isTested('sqs'))('worker processes on SQS', () => {
  let emulator: SqsEmulator;
  beforeAll(async () => {
    emulator = await SqsEmulator.start();
  });
  afterAll(() => emulator.stop());
  beforeEach(async () => {
    await emulator.deleteQueue('work');
    await emulator.createQueue('work');
  });

  async function openFixture(
    leaseSeconds: number,
  ): Promise<SqsFixture & { readonly fixture: ServerWorkers }> {
    const sqs = await openSqs(emulator);
    const fixture = new ServerWorkers(
      { driver: 'sqs', requestTimeoutMs: 40_000, ...optionsOf(sqs.gateway) },
      leaseSeconds,
    );
    onTestFinished(() => fixture.close());
    return { ...sqs, fixture };
  }

  const left = async (): Promise<number> => {
    const held = await emulator.inspect('work');
    return (held?.ready.length ?? 0) + (held?.delayed.length ?? 0) + (held?.inflight.length ?? 0);
  };

  // A volume test with three processes.
  it(`run ${JOBS} jobs once each, and none of them sees an error`, { tags: ['release'] }, async () => {
    const { api, fixture } = await openFixture(90);
    await api.pushMany(Array.from({ length: JOBS }, (_, n) => new Work(n, 'quick')));
    for (let count = 0; count < PROCESSES; count += 1) fixture.startWorker('--concurrency=20');
    await fixture.history.seen('JobSucceeded', JOBS);
    expect(await fixture.stop()).toEqual(Array.from({ length: PROCESSES }, () => 0));
    expect(new Set(fixture.history.of('start').map(({ n }) => n)).size).toBe(JOBS);
    expect(fixture.history.count('start')).toBe(JOBS);
    expect(fixture.logged('warn', 'error', 'fatal')).toEqual([]);
    expect(await left()).toBe(0);
  });
});
