// A producer and operator of plain jobs, for every version.
import 'reflect-metadata';
import type { INestApplicationContext } from '@nestjs/common';
import { type PushOptions, Queue, QueueAdmin, QueueConsumer } from '@kinetis/nestjs-queue';
import { appModule, type Behaviour, Report } from './app.module.js';
import { serve } from './channel.js';
import { PAYLOAD } from './payload.js';

function entry(queue: string, label: string, behaviour: Behaviour = 'succeed') {
  return { job: new Report(label, behaviour, PAYLOAD.date, PAYLOAD.data), queue, metadata: PAYLOAD.metadata };
}

const FIELDS = [
  'id',
  'class',
  'args',
  'queue',
  'attempts',
  'maxAttempts',
  'priority',
  'deferrals',
  'pushedAt',
  'metadata',
];

/** The versions differ in which properties of a job are enumerable. `body` has the stored bytes. */
function withJobFields<T extends { job: object | null }>(stored: T) {
  const fields = FIELDS.map((name): [string, unknown] => [name, Reflect.get(stored.job ?? {}, name)]);
  return { ...stored, job: Object.fromEntries(fields) };
}

async function operationsOf(app: INestApplicationContext) {
  const queues = app.get(Queue);
  const admin = await app.resolve(QueueAdmin);
  const consumer = await app.resolve(QueueConsumer);
  return {
    async push(queue: string, label: string, options: PushOptions & { behaviour?: Behaviour } = {}) {
      const { behaviour, ...rest } = options;
      const { job, ...common } = entry(queue, label, behaviour);
      return queues.push(job, { ...common, ...rest });
    },
    chain: (queue: string, labels: string[]) => queues.chain(labels.map((label) => entry(queue, label))),
    /** Reserves a job and never settles it. */
    async reserve(queue: string, leaseSeconds?: number) {
      const job = await consumer.pop(300, [queue]);
      if (job !== null && leaseSeconds !== undefined) await consumer.extend(job, { seconds: leaseSeconds });
    },
    pause: (queue: string) => admin.pause(queue),
    resume: (queue: string) => admin.resume(queue),
    promote: (queue: string, id: string) => admin.browse.promote(queue, id),
    retry: (queue: string, id: string) => admin.failed.retry(id, { queue }),
    counts: (queue: string) => queues.counts(queue),
    failed: async (queue: string) => (await admin.failed.list({ queue })).jobs.map(withJobFields),
    browse: async (queue: string, state: 'ready' | 'delayed' | 'reserved') =>
      (await admin.browse.list({ queue, state })).jobs.map(withJobFields),
  };
}

export type PlainOperations = Awaited<ReturnType<typeof operationsOf>>;

await serve(appModule(), operationsOf);
