// A system with one queue for each customer. Every queue has a history, and most of them have work.
import { connectQueue, defineJob, FailJobException } from '../../dist/lib/index.js';
import { backendOf } from '../compare/testbed.mjs';

const Invoice = defineJob('bench.invoice', { track: true });
const Approval = defineJob('bench.approval', { steps: true });

export async function clientOf(ours) {
  const backend = await backendOf(ours, { stateStore: true, monitoring: true });
  return connectQueue({ default: backend }, { logger: false });
}

/** Runs four jobs in each queue, of which one fails in every second queue, and one parks in every tenth. Then it adds backlogs. */
export async function seed(client, count) {
  const queues = Array.from({ length: count }, (_, n) => `customer-${String(n).padStart(4, '0')}`);
  const invoices = (length, args) => Array.from({ length }, (_, number) => new Invoice({ number, ...args }));
  const { promise: allRan, resolve } = Promise.withResolvers();
  let left = count * 4 + Math.ceil(count / 10);
  const countRun = () => (left -= 1) === 0 && resolve();
  client.handle(Invoice, ({ number, isDisputed }) => {
    countRun();
    if (isDisputed && number === 0) throw new FailJobException('The bank has rejected the invoice.');
  });
  client.handle(Approval, (_, { steps }) => {
    countRun();
    return steps.waitFor('approve', { timeoutSeconds: 86_400 });
  });
  for (const [n, queue] of queues.entries()) {
    await client.queue.pushMany(invoices(4, { isDisputed: n % 2 === 0 }), { queue });
    if (n % 10 === 0) await client.queue.push(new Approval({}), { queue });
  }
  const worker = await client.workers.start({ queues, concurrency: 50 });
  await allRan;
  await worker.stop();
  for (const [n, queue] of queues.entries()) {
    if (n % 4 !== 3) await client.queue.pushMany(invoices(3), { queue });
    if (n % 3 === 0) await client.queue.pushMany(invoices(2), { queue, delaySeconds: 86_400 });
    if (n % 20 === 0) await client.queue.pushMany(invoices(2), { queue, group: `user-${n}` });
    if (n % 100 === 1) await client.admin.pause(queue);
  }
  return queues;
}
