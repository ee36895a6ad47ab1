// What erasing one tenant's jobs among many costs, and how much it slows the workers of the same queue down.
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { GCProfiler } from 'node:v8';
import { connectQueue, defineJob } from '../dist/lib/index.js';
import { backendOf, openTestbed } from './compare/testbed.mjs';
import { interruption, readCommandLine } from './support/command-line.mjs';

const SIZES = { jobs: 1_000_000, erased: 10_000, rate: 200 };
const PUSHES_AT_ONCE = 2_000;
const CALM_MS = 5_000;
const WORKER = '--as-worker';

/** Where the jobs are. The history is filled by running its jobs. */
const KINDS = {
  'untracked, ready': {},
  'tracked, ready': { track: { args: true } },
  'tracked, succeeded': { track: { args: true }, isHistory: true },
};

const Mail = defineJob('bench.mail', { queue: 'mail' });
const OPTIONS = { stateStore: true, history: { maxCount: 10_000_000 } };
const open = async (place) => connectQueue(await backendOf(place, OPTIONS), { logger: false });

if (process.argv[2] === WORKER) await work(JSON.parse(process.argv[3]), Number(process.argv[4]));
else await compare(readCommandLine(SIZES, ['redis', 'postgres']));

/** Ten slots start about `rate` jobs a second. Each message returns the starts since the last one, and their longest gap. */
async function work(place, rate) {
  const client = await open(place);
  let [starts, longestGapMs, lastAt] = [0, 0, performance.now()];
  client.handle(Mail, async () => {
    const now = performance.now();
    [starts, longestGapMs, lastAt] = [starts + 1, Math.max(longestGapMs, now - lastAt), now];
    await sleep(10_000 / rate);
  });
  await client.workers.start({ concurrency: 10 });
  process.on('message', () => {
    process.send({ starts, longestGapMs: Math.max(longestGapMs, performance.now() - lastAt) });
    [starts, longestGapMs] = [0, 0];
  });
  process.on('disconnect', () => void client.close());
  process.send('ready');
}

async function compare({ backends, ...sizes }) {
  const signal = interruption();
  console.log(
    `Erasing ${sizes.erased} of ${sizes.jobs} jobs, while a worker starts about ${sizes.rate} a second`,
  );
  for (const backend of backends) {
    const testbed = await openTestbed(backend);
    try {
      for (const [name, kind] of Object.entries(KINDS))
        console.log(`${backend}, ${name}: ${await measure(testbed, kind, sizes, signal)}`);
    } finally {
      await testbed.close();
    }
  }
}

async function measure(testbed, { track, isHistory }, { jobs, erased, rate }, signal) {
  const place = (await testbed.fresh({ kind: 'ours' })).ours;
  const client = await open(place);
  const step = Math.floor(jobs / erased);
  const tenantOf = (n) => (n % step === 0 ? 'leaving' : `tenant-${n % 997}`);
  await fill(client, jobs, tenantOf, track, signal);
  if (isHistory) {
    await drain(client, signal);
    await fill(client, rate * 120, () => 'staying', track, signal);
  }
  await testbed.maintain?.();
  const worker = fork(import.meta.filename, [WORKER, JSON.stringify(place), String(rate)]);
  try {
    await once(worker, 'message');
    await during(worker, () => sleep(1_000));
    const calm = await during(worker, () => sleep(CALM_MS));
    const busy = await during(worker, () => eraseTenant(client));
    const { count, calls, heapMb } = busy.result;
    const left = await client.admin.erase({ metadata: { tenant: 'leaving' } }, { dryRun: true });
    if (left.erased + left.remaining.length > 0) throw new Error('The erasure has left jobs behind.');
    return (
      `${count} jobs in ${busy.seconds.toFixed(1)} s and ${calls} calls, with a heap of ${heapMb.toFixed(0)} MB at most. ` +
      `The worker kept ${Math.round((100 * busy.perSecond) / calm.perSecond)} % of its rate, and waited ` +
      `${Math.round(busy.longestGapMs)} ms at most (before: ${Math.round(calm.longestGapMs)} ms).`
    );
  } finally {
    worker.disconnect();
    await Promise.all([once(worker, 'exit'), client.close()]);
  }
}

async function fill({ queue }, count, tenantOf, track, signal) {
  for (let from = 0; from < count; from += PUSHES_AT_ONCE) {
    signal.throwIfAborted();
    const entries = Array.from({ length: Math.min(PUSHES_AT_ONCE, count - from) }, (_, index) => ({
      job: new Mail({ to: `person-${from + index}@example.com`, subject: 'Your invoice' }),
      metadata: { tenant: tenantOf(from + index) },
    }));
    await queue.pushMany(entries, track ? { track } : {});
  }
}

async function drain(client, signal) {
  client.handle(Mail, () => undefined);
  const worker = await client.workers.start({ concurrency: 500 });
  while ((await client.admin.browse.list({ queue: 'mail', limit: 1 })).jobs.length > 0)
    await sleep(1_000, null, { signal });
  await worker.stop();
}

/** A job that is running takes another call. */
async function eraseTenant({ admin }) {
  const profiler = new GCProfiler();
  profiler.start();
  for (let [count, calls] = [0, 1]; ; calls += 1) {
    const { erased, remaining } = await admin.erase({ metadata: { tenant: 'leaving' } });
    count += erased;
    if (remaining.length === 0) return { count, calls, heapMb: largestHeapMb(profiler.stop()) };
  }
}

/** The most that any collection has left. That includes the old garbage which a minor one ignores. */
function largestHeapMb({ statistics }) {
  return Math.max(...statistics.map(({ afterGC }) => afterGC.heapStatistics.usedHeapSize)) / 2 ** 20;
}

async function during(worker, action) {
  const report = async () => (worker.send('report'), (await once(worker, 'message'))[0]);
  await report();
  const startedAt = performance.now();
  const result = await action();
  const seconds = (performance.now() - startedAt) / 1_000;
  const { starts, longestGapMs } = await report();
  return { result, seconds, perSecond: starts / seconds, longestGapMs };
}
