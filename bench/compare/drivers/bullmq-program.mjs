// One program that is written for BullMQ. Only its import and, on PostgreSQL, its connection differ.
import { peer } from '../peers.mjs';

async function libraryOf({ redis, url, ours }, isOurs) {
  const classes = isOurs ? await import('../../../dist/lib/bullmq.js') : peer('bullmq');
  if (redis) return { ...classes, connection: { host: redis.host, port: redis.port } };
  if (isOurs) return { ...classes, connection: (await import('../../../dist/lib/sql.js')).sql(ours.options) };
  return {
    ...classes.withBackend(classes.createPostgresBackend),
    connection: { connectionString: url, migrate: true },
  };
}

export async function open(where, { isOurs, removes }) {
  // The Redis server of the comparison has no persistence on purpose.
  process
    .removeAllListeners('warning')
    .on('warning', ({ message }) => message.includes('appendonly') || console.warn(message));
  const { Queue, Worker, connection } = await libraryOf(where, isOurs);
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
