// A sandboxed processor, which BullMQ runs in child processes. Finished jobs are removed, as ours are.
import { fileURLToPath } from 'node:url';
import { peer } from '../compare/peers.mjs';
import { drain } from './drain.mjs';

const { Queue, Worker } = peer('bullmq');
const PROCESSOR = fileURLToPath(new URL('bullmq-processor.cjs', import.meta.url));

export const commands = { drain };

export async function open({ redis: connection }, { queueName, concurrency }) {
  const queue = new Queue(queueName, { connection, defaultJobOptions: { removeOnComplete: true } });
  const worker = new Worker(queueName, PROCESSOR, { connection, concurrency });
  const library = {
    worker,
    pushMany: (payloads) => queue.addBulk(payloads.map((data) => ({ name: 'invoice', data }))),
  };
  worker.on('completed', () => library.onSucceeded());
  worker.on('failed', (_, error) => console.error(error));
  await worker.waitUntilReady();
  return library;
}
