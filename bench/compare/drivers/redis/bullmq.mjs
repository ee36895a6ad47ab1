// BullMQ removes finished jobs, as its documentation advises, unless it is compared with tracked jobs.
import { peer } from '../../peers.mjs';

const { FlowProducer, Queue, Worker } = peer('bullmq');

export async function open({ redis: { host, port } }, { keepsJobs = false }) {
  const connection = { host, port };
  const defaultJobOptions = { removeOnComplete: !keepsJobs, removeOnFail: !keepsJobs };
  const queue = new Queue('bench', { connection, defaultJobOptions });
  await queue.waitUntilReady();
  let worker = null;
  let flows = null;
  return {
    push: (payload) => queue.add('invoice', payload),
    pushMany: (payloads) => queue.addBulk(payloads.map((payload) => ({ name: 'invoice', data: payload }))),
    fanOut(parts, parent) {
      const node = (data) => ({ name: 'invoice', queueName: 'bench', data, opts: defaultJobOptions });
      flows ??= new FlowProducer({ connection });
      return flows.add({ ...node(parent), children: [...parts].flat().map(node) });
    },
    async work(concurrency, onJob) {
      const connected = { ...connection, maxRetriesPerRequest: null };
      worker = new Worker('bench', async (job) => onJob(job.data), { connection: connected, concurrency });
      await worker.waitUntilReady();
    },
    async close() {
      await worker?.close();
      await flows?.close();
      await queue.close();
    },
  };
}
