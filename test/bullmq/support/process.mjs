// A whole BullMQ program. With "crash", it dies in its job. Otherwise it ends that job, closes and must exit by itself.
import { Redis } from 'ioredis';

const [library, port, mode] = process.argv.slice(2);
const { Queue, QueueEvents, Worker } = await import(library);
const url = `redis://127.0.0.1:${port}`;
const client = new Redis(url, { maxRetriesPerRequest: null });
const queue = new Queue('mail', { connection: client });
const events = new QueueEvents('mail', { connection: { url } });
await events.waitUntilReady();
const job = await queue.add('a', {}, { jobId: 'one', attempts: 2 });

async function processor({ attemptsMade, attemptsStarted, stalledCounter }) {
  if (mode === 'crash') process.kill(process.pid, 'SIGKILL');
  console.log(attemptsMade, attemptsStarted, stalledCounter);
  if (attemptsMade === 0) throw new Error('broken');
  return 'done';
}

const options = {
  connection: { host: '127.0.0.1', port: Number(port) },
  lockDuration: mode === 'crash' ? 1_000 : 30_000,
  stalledInterval: 200,
};
const worker = new Worker('mail', processor, options).on('stalled', (...args) =>
  console.log('stalled', ...args),
);
console.log(await job.waitUntilFinished(events, 3_600_000).catch(({ message }) => message));
await worker.close();
await queue.obliterate();
await Promise.all([events.close(), queue.close(), new Worker('mail', processor, options).close()]);
await client.quit();
