import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { Work } from '../../support/apps/work.job.js';
import { optionsOf } from '../../support/conformance/sqs-harness.js';
import { waitFor } from '../../support/eventually.js';
import { ServerWorkers } from '../../support/processes/server-workers.js';
import { isTested } from '../../support/servers.js';
import { SqsEmulator } from '../../support/sqs/emulator.js';
import { openSqs, type SqsFixture } from '../../support/sqs/queue.js';
import { temporaryFolder } from '../../support/sql/sqlite-queue.js';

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

  it('run the job of a killed worker again, as its second attempt', async () => {
    const folder = temporaryFolder();
    onTestFinished(() => folder.remove());
    const holdFile = join(folder.path, 'hold');
    vi.stubEnv('HOLD_FILE', holdFile);
    onTestFinished(() => void vi.unstubAllEnvs());
    const { api, fixture } = await openFixture(600);
    await api.push(new Work(1, 'hold'));
    const killed = fixture.startWorker();
    await fixture.history.seen('start', 1);
    await killed.kill();
    await emulator.advance(601);
    fixture.startWorker();
    await fixture.history.seen('start', 2);
    writeFileSync(holdFile, '');
    await fixture.history.seen('JobSucceeded', 1);
    await waitFor('the queue to be empty', async () => (await left()) === 0);
    expect(fixture.history.of('start').map(({ attempt }) => attempt)).toEqual([1, 2]);
    expect((await fixture.stop()).at(-1)).toBe(0);
  });
});
