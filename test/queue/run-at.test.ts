// @module-tag no-server
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { MEMORY_CAPABILITIES } from '../../lib/backends/memory/memory-backend.js';
import { Job } from '../../lib/jobs/index.js';
import { queuesOver, StoringBackend } from '../support/backends/fake-backend.js';

@Job()
class Remind {
  handle(): void {}
}

const job = new Remind();
const NOW = Date.parse('2026-06-01T00:00Z');
const inSeconds = (seconds: number) => new Date(NOW + seconds * 1_000);
const invalid = { code: 'INVALID_QUEUE_ARGUMENT', message: expect.stringContaining('runAt') };

function open() {
  const backend = new StoringBackend({ ...MEMORY_CAPABILITIES, maxPushDelaySeconds: 900 });
  return { queue: queuesOver({ default: backend }).default, jobs: () => backend.stored };
}

beforeEach(() => void vi.useFakeTimers({ now: NOW, toFake: ['Date'] }));
afterEach(() => void vi.useRealTimers());

it('delays a job until runAt, and runs it now if that time has passed', async () => {
  const { queue, jobs } = open();
  await queue.push(job, { runAt: inSeconds(1.5) });
  await queue.push(job, { runAt: inSeconds(-60) });
  expect(jobs()).toMatchObject([
    { delaySeconds: 1.5, header: { v: 1 } },
    { delaySeconds: 0, header: { v: 1 } },
  ]);
});

it('lets an entry replace the default of either option', async () => {
  const { queue, jobs } = open();
  await queue.pushMany([job, { job, delaySeconds: 2 }], { runAt: inSeconds(1) });
  await queue.pushMany([job, { job, runAt: inSeconds(4) }], { delaySeconds: 3 });
  expect(jobs().map(({ delaySeconds }) => delaySeconds)).toEqual([1, 2, 3, 4]);
});

it('applies runAt only to the first job of a chain', async () => {
  const { queue, jobs } = open();
  const runAt = inSeconds(60);
  await queue.chain([job, job], { runAt });
  await queue.chain([{ job, runAt }, job]);
  await queue.chain([{ job, delaySeconds: 5 }, job], { runAt });
  const delays = jobs().map(({ delaySeconds, body }) => [
    delaySeconds,
    JSON.parse(body).chain[0].delaySeconds,
  ]);
  expect(delays).toEqual([
    [60, 0],
    [60, 0],
    [5, 0],
  ]);
  await expect(queue.chain([job, { job, runAt }])).rejects.toMatchObject(invalid);
  await expect(queue.chain([job, { job, runAt }], { runAt })).rejects.toMatchObject(invalid);
});

it.each([
  { runAt: inSeconds(1), delaySeconds: 0 },
  { runAt: new Date(Number.NaN) },
  { runAt: '2027-01-01' as never },
  { runAt: inSeconds(901) },
])('rejects %o', async (options) => {
  const { queue, jobs } = open();
  await expect(queue.push(job, options)).rejects.toMatchObject(invalid);
  expect(jobs()).toEqual([]);
});

it('says that a Date is invalid, instead of only naming its type', async () => {
  await expect(open().queue.push(job, { runAt: new Date('soon') })).rejects.toThrow(/invalid Date/);
});
