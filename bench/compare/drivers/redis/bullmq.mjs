// BullMQ removes finished jobs, as its documentation advises, unless it is compared with tracked jobs.
import { peer } from '../../peers.mjs';

const { Queue, QueueEvents, Worker } = peer('bullmq');

export async function open({ redis: { host, port } }, { keepsJobs = false }) {
  const connection = { host, port };
  const defaultJobOptions = { removeOnComplete: !keepsJobs, removeOnFail: !keepsJobs };
  const queue = new Queue('bench', { connection, defaultJobOptions });
  await queue.waitUntilReady();
  let worker = null;
  let events = null;
  return {
    push: (payload) => queue.add('invoice', payload),
    pushMany: (payloads) => queue.addBulk(payloads.map((payload) => ({ name: 'invoice', data: payload }))),
    async result(payload) {
      if (events === null) await (events = new QueueEvents('bench', { connection })).waitUntilReady();
      return (await queue.add('invoice', payload)).waitUntilFinished(events);
    },
    async work(concurrency, onJob) {
      const connected = { ...connection, maxRetriesPerRequest: null };
      worker = new Worker('bench', async (job) => onJob(job.data), { connection: connected, concurrency });
      await worker.waitUntilReady();
    },
    async close() {
      await worker?.close();
      await events?.close();
      await queue.close();
    },
  };
}
