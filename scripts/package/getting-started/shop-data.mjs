// Creates the job, batch or schedule that a documented command refers to.
import { setTimeout } from 'node:timers/promises';
import { connectQueue, defineJob, Job } from '@kinetis/nestjs-queue';
import { sql } from '@kinetis/nestjs-queue/sql';

/** Is stored like the tutorial's job, so the tutorial's worker can run it. */
class SendWelcomeEmail {
  constructor(email) {
    this.email = email;
  }
}
Job({ queue: 'mail' })(SendWelcomeEmail);

class FulfilOrder extends defineJob('fulfil-order', { queue: 'orders', steps: true }) {}

const welcome = () => new SendWelcomeEmail('ada@example.com');

function fail() {
  throw new Error('Service unavailable');
}

/** Runs a worker on the queue until `isDone` returns true. */
async function workUntil(client, queue, isDone) {
  await client.workers.start({ queues: [queue] });
  const signal = AbortSignal.timeout(60_000);
  while (!(await isDone())) await setTimeout(50, undefined, { signal });
}

const hasFailed = (jobOrBatch) => async () => (await jobOrBatch.status()).state === 'failed';

function waitingJob(client, { queue = 'mail', key }) {
  return client.queue.push(welcome(), { queue, uniqueKey: key });
}

async function failedJob(client, { queue = 'mail', key }) {
  client.handle(SendWelcomeEmail, fail);
  const id = await waitingJob(client, { queue, key });
  await workUntil(client, queue, hasFailed(client.queue.job(id)));
  return id;
}

async function jobAwaitingSignal(client, { queue = 'orders', key, name }) {
  client.handle(FulfilOrder, (_, { steps }) => steps.waitFor(name, { timeoutSeconds: 3_600 }));
  const id = await client.queue.push(new FulfilOrder({}), { queue, uniqueKey: key });
  await workUntil(client, queue, async () => (await client.queue.counts(queue)).parked > 0);
  return id;
}

async function jobWithFailedUndo(client, { queue = 'orders', key }) {
  client.handle(FulfilOrder, async (_, { steps }) => {
    await steps.run('charge', () => 'payment-1', { undo: fail });
    await steps.run('ship', fail);
  });
  const id = await client.queue.push(new FulfilOrder({}), { queue, uniqueKey: key });
  await workUntil(client, queue, hasFailed(client.queue.job(id)));
  return id;
}

async function runningBatch(client) {
  return (await client.queue.batch([welcome()])).id;
}

async function failedBatch(client) {
  client.handle(SendWelcomeEmail, fail);
  const id = await runningBatch(client);
  await workUntil(client, 'mail', hasFailed(client.queue.batch(id)));
  return id;
}

async function schedule(client, { name = 'nightly-report' }) {
  await client.schedules.upsert(name, { cron: '0 3 * * *', job: welcome() });
}

/** The first pattern that matches a command decides what is created for it. */
const SUBJECTS = [
  [/kinetis-queue failed /, failedJob],
  [/kinetis-queue job signal/, jobAwaitingSignal],
  [/kinetis-queue job (undo|forget-steps|owing)/, jobWithFailedUndo],
  [/kinetis-queue batch (retry|remove)/, failedBatch],
  [/kinetis-queue batch /, runningBatch],
  [/kinetis-queue schedules /, schedule],
  [/kinetis-queue (job|move|clear) |dist\/worker.* --(once|stop-when-empty)/, waitingJob],
];

/** Creates the subject of a command in the database, and returns its id if it has one. */
export async function createSubject(command, url) {
  const [, create] = SUBJECTS.find(([pattern]) => pattern.test(command)) ?? [];
  if (create === undefined) return undefined;
  const flags = Object.fromEntries(
    [...command.matchAll(/--(\w+)=([\w.@-]+)/g)].map((match) => match.slice(1)),
  );
  // The CLI looks for a key in the queue "default".
  if (flags.key !== undefined) flags.queue ??= 'default';
  const client = await connectQueue(sql({ url, monitoring: true, track: { args: true } }), { logger: false });
  try {
    return await create(client, flags);
  } finally {
    await client.close();
  }
}
