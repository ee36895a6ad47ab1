// A program that is written for BullMQ, on our classes.
import { Queue, Worker } from '../../../dist/lib/bullmq.js';

export async function open({ redis: connection }, { removes }) {
  // The Redis server of the comparison has no persistence on purpose.
  process
    .removeAllListeners('warning')
    .on('warning', ({ message }) => message.includes('appendonly') || console.warn(message));
  const queue = new Queue('bench', {
    connection,
    defaultJobOptions: { removeOnComplete: removes, removeOnFail: removes },
  });
  await queue.waitUntilReady();
  let worker = null;
  return {
    push: (payload) => queue.add('invoice', payload),
    pushMany: (payloads) => queue.addBulk(payloads.map((data) => ({ name: 'invoice', data }))),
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
