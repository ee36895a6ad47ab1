// BullMQ removes finished jobs, as its documentation advises, unless it is compared with tracked jobs.
import { randomUUID } from 'node:crypto';
import { hasKey } from '../../payload.mjs';
import { peer } from '../../peers.mjs';

const { Queue, QueueEvents, Worker } = peer('bullmq');

export async function open({ redis: { host, port } }, { keepsJobs = false, keyEvery }) {
  const connection = { host, port };
  const defaultJobOptions = { removeOnComplete: !keepsJobs, removeOnFail: !keepsJobs };
  const queue = new Queue('bench', { connection, defaultJobOptions });
  await queue.waitUntilReady();
  // Like a unique key, a deduplication id is held until its job ends.
  const optsOf = (payload) =>
    hasKey(payload, keyEvery) ? { deduplication: { id: randomUUID() } } : undefined;
  let worker = null;
  let events = null;
  return {
    push: (payload) => queue.add('invoice', payload, optsOf(payload)),
    pushMany: (payloads) =>
      queue.addBulk(payloads.map((payload) => ({ name: 'invoice', data: payload, opts: optsOf(payload) }))),
    countKept: () => queue.getCompletedCount(),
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
