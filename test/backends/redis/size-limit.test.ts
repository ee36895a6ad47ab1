import { describe, expect, it } from 'vitest';
import { UnserializableJobException } from '../../../lib/contract/index.js';
import { waitFor } from '../../support/eventually.js';
import { clientOf, newJob, openRedis, privateRedis } from '../../support/redis/queue.js';
import { isTested } from '../../support/servers.js';

const LIMIT = 1_024 * 1_024;
const REJECTED = { status: 'refused', error: expect.any(UnserializableJobException) };
const APPLIED = { status: 'applied' };

const jobOf = (bytes: number) => ({ ...newJob(), body: 'x'.repeat(bytes) });

describe.runIf(isTested('redis')).each([
  ['proto-max-bulk-len', 'shows', LIMIT],
  ['client-query-buffer-limit', 'shows', LIMIT - 1_024],
  ['proto-max-bulk-len', 'hides', LIMIT - 1_024],
  ['client-query-buffer-limit', 'hides', LIMIT - 1_024],
])('a server with a low %s that %s its settings', (setting, config, largest) => {
  async function open() {
    const hidden = config === 'hides' ? ['--rename-command', 'CONFIG', ''] : [];
    const server = await privateRedis([`--${setting}`, String(LIMIT), ...hidden]);
    return openRedis({ url: server.url });
  }

  it('rejects only the call with the oversized job, and names the limit', async () => {
    const backend = await open();
    const calls = [
      [newJob()],
      [jobOf(2 * LIMIT)],
      [newJob(), jobOf(2 * LIMIT)],
      [jobOf(largest)],
      [newJob()],
    ];
    const outcomes = await Promise.all(calls.map((jobs) => backend.store(jobs)));
    expect(outcomes).toEqual([[APPLIED], [REJECTED], [REJECTED, REJECTED], [APPLIED], [APPLIED]]);
    expect(outcomes[1]?.[0]).toHaveProperty('error.message', expect.stringContaining(setting));
    expect((await backend.count('mail')).ready).toBe(3);
  });

  it('stores small jobs that exceed the limit only together, and rejects only the ack with a large follow-up', async () => {
    const backend = await open();
    const jobs = Array.from({ length: 1_000 }, () => jobOf(2_000));
    expect(await backend.store(jobs)).toEqual(jobs.map(() => APPLIED));
    const [first, second] = await backend.reserve(['mail'], 2);
    const outcomes = await backend.settle([
      { operation: 'ack', receipt: first?.receipt, followUps: [jobOf(2 * LIMIT)] },
      { operation: 'ack', receipt: second?.receipt, followUps: [newJob()] },
    ]);
    expect(outcomes).toEqual([REJECTED, APPLIED]);
    expect(await backend.count('mail')).toMatchObject({ ready: 999, reserved: 1 });
  });
});

describe.runIf(isTested('redis'))('a size limit that changes', () => {
  it('is noticed', async () => {
    const server = await privateRedis(['--proto-max-bulk-len', String(LIMIT)]);
    const backend = await openRedis({ url: server.url });
    const push = () => backend.store([jobOf(2 * LIMIT)]);
    expect(await push()).toEqual([REJECTED]);
    await clientOf(server).config('SET', 'proto-max-bulk-len', String(4 * LIMIT));
    expect(await push()).toEqual([APPLIED]);
    await clientOf(server).config('SET', 'proto-max-bulk-len', String(LIMIT));
    await waitFor('the rejection', async () => {
      const [outcome] = await push();
      return outcome?.status === 'refused' && outcome.error instanceof UnserializableJobException;
    });
  });
});
