// BullMQ with its defaults, and with the same retention as this package.
import { peer } from '../../compare/peers.mjs';
import { DAY_SECONDS } from '../workload.mjs';

const { Queue, Worker } = peer('bullmq');

export async function open({ redis: connection }, { kept, failed }) {
  const queue = new Queue('bench', { connection });
  await queue.waitUntilReady();
  let worker = null;
  return {
    push: (payload) => queue.add('invoice', payload),
    pushMany: (payloads, { delaySeconds }) =>
      queue.addBulk(
        payloads.map((data) => ({
          name: 'invoice',
          data,
          opts: delaySeconds > 0 ? { delay: delaySeconds * 1_000 } : {},
        })),
      ),
    async work(concurrency, onJob) {
      worker = new Worker('bench', async (job) => onJob(job.data), {
        connection: { ...connection, maxRetriesPerRequest: null },
        concurrency,
        removeOnComplete: { age: 7 * DAY_SECONDS, count: kept },
        removeOnFail: { age: 30 * DAY_SECONDS, count: failed },
      });
      await worker.waitUntilReady();
    },
    async counts() {
      const { completed, waiting, active, ...counts } = await queue.getJobCounts();
      return {
        kept: completed,
        failed: counts.failed,
        delayed: counts.delayed,
        unfinished: waiting + active,
      };
    },
    async close() {
      await worker?.close();
      await queue.close();
    },
  };
}
