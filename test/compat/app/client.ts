// A producer and operator. The test calls its operations by message.
import 'reflect-metadata';
import { NestFactory } from '@nestjs/core';
import { getQueueToken, type PushOptions, Queue, QueueAdmin, QueueConsumer } from '@kinetis/nestjs-queue';
import { AppModule, type Behaviour, committed, Report } from './app.module.js';
import { PAYLOAD } from './payload.js';

const app = await NestFactory.createApplicationContext(AppModule, { logger: ['error'] });
const queues = app.get(Queue);
const admin = await app.resolve(QueueAdmin);
const consumer = await app.resolve(QueueConsumer);

interface Tracking {
  job(id: string): { status(): Promise<unknown> };
}

function entry(queue: string, label: string, behaviour: Behaviour = 'succeed') {
  return { job: new Report(label, behaviour, PAYLOAD.date, PAYLOAD.data), queue, metadata: PAYLOAD.metadata };
}

const operations = {
  async push(
    queue: string,
    label: string,
    options: PushOptions & { behaviour?: Behaviour; group?: string } = {},
  ) {
    const { behaviour, ...rest } = options;
    const { job, ...common } = entry(queue, label, behaviour);
    return queues.push(job, { ...common, ...rest });
  },
  chain: (queue: string, labels: string[]) => queues.chain(labels.map((label) => entry(queue, label))),
  async pushInTransaction(connection: string, queue: string, label: string) {
    const { job, ...common } = entry(queue, label);
    return committed((transaction) =>
      app.get<Queue>(getQueueToken(connection)).push(job, { ...common, transaction }),
    );
  },
  /** Pushes a job with an undefined argument, and a chain in which only the second job has one. */
  async pushUndefined(queue: string) {
    const omitting = (label: string) => ({
      job: new Report(label, 'succeed', PAYLOAD.date, undefined),
      queue,
    });
    const id = await queues.push(omitting('single').job, { queue });
    const [first] = await queues.chain([entry(queue, 'step 1'), omitting('step 2')]);
    return [id, first as string];
  },
  async pushTracked(queue: string, label: string) {
    const { job, ...common } = entry(queue, label);
    return queues.push(job, { ...common, track: true } as PushOptions);
  },
  // The released version compiles this file too, and has no job().
  status: (id: string) => (queues as unknown as Tracking).job(id).status(),
  /** Reserves a job and never settles it. */
  async reserve(queue: string, leaseSeconds?: number) {
    const job = await consumer.pop(300, [queue]);
    if (job !== null && leaseSeconds !== undefined) await consumer.extend(job, { seconds: leaseSeconds });
  },
  pause: (queue: string) => admin.pause(queue),
  resume: (queue: string) => admin.resume(queue),
  promote: (queue: string, id: string) => admin.browse.promote(queue, id),
  remove: (queue: string, id: string) => admin.browse.remove(queue, id),
  retry: (queue: string, id: string) => admin.failed.retry(id, { queue }),
  counts: (queue: string) => queues.counts(queue),
  failed: async (queue: string) => (await admin.failed.list({ queue })).jobs,
  browse: async (queue: string, state: 'ready' | 'delayed' | 'reserved') =>
    (await admin.browse.list({ queue, state })).jobs,
};

export type Operations = typeof operations;

process.once('disconnect', () => process.exit(1));
process.on('message', ([name, ...args]: [keyof Operations, ...unknown[]]) => {
  (operations[name] as (...args: unknown[]) => Promise<unknown>)(...args).then(
    (result) => process.send?.({ result }),
    (error: unknown) => process.send?.({ error }),
  );
});
process.send?.({ result: 'ready' });
