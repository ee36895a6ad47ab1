// A program that is written for BullMQ, on our classes.
import { randomUUID } from 'node:crypto';
import { Queue, Worker } from '../../../dist/lib/bullmq.js';

export async function open({ redis: connection }, { removes, keyed }) {
  // The Redis server of the comparison has no persistence on purpose.
  process
    .removeAllListeners('warning')
    .on('warning', ({ message }) => message.includes('appendonly') || console.warn(message));
  const queue = new Queue('bench', {
    connection,
    defaultJobOptions: { removeOnComplete: removes, removeOnFail: removes },
  });
  await queue.waitUntilReady();
  const opts = () => keyed && { jobId: randomUUID() };
  let worker = null;
  return {
    push: (payload) => queue.add('invoice', payload, opts()),
    pushMany: (payloads) => queue.addBulk(payloads.map((data) => ({ name: 'invoice', data, opts: opts() }))),
    async work(concurrency, onJob) {
      worker = new Worker('bench', async (job) => onJob(job.data), { connection, concurrency });
      await worker.waitUntilReady();
    },
    async close() {
      await worker?.close();
      await queue.close();
    },
  };
}
