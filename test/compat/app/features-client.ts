// A producer and operator of the application in features.module.ts.
import 'reflect-metadata';
import type { INestApplicationContext } from '@nestjs/common';
import {
  type BatchEntry,
  type BatchOptions,
  type FinishedJobState,
  getQueueToken,
  type PushOptions,
  Queue,
  QueueAdmin,
  QueueSchedules,
  type ScheduleOptions,
} from '@kinetis/nestjs-queue';
import { serve } from './channel.js';
import { committed } from './committed.js';
import { type Behaviour, featuresModule, ShortLease, Step } from './features.module.js';
import { PAYLOAD } from './payload.js';

/** A job with its push options. The label identifies it in the reports of the workers. */
export interface Spec extends PushOptions {
  readonly label: string;
  readonly queue: string;
  readonly behaviour?: Behaviour;
  readonly after?: readonly string[];
  readonly runAnyway?: boolean;
}

/** A list is a chain. */
type Member = Spec | Spec[];
type Callbacks = Partial<Record<'onSuccess' | 'onFailure' | 'onFinish', Spec>>;
type Options = Pick<BatchOptions, 'name' | 'open' | 'deadlineSeconds'>;

function entry({ label, behaviour = 'succeed', ...options }: Spec) {
  const job = new (options.queue === 'crashing' ? ShortLease : Step)(
    label,
    behaviour,
    PAYLOAD.date,
    PAYLOAD.data,
  );
  return { job, metadata: PAYLOAD.metadata, ...options };
}

function entries(specs: Record<string, Spec>) {
  return Object.fromEntries(Object.entries(specs).map(([name, spec]) => [name, entry(spec)]));
}

const member = (spec: Member): BatchEntry => (Array.isArray(spec) ? { chain: spec.map(entry) } : entry(spec));

async function push(queue: Queue, spec: Spec): Promise<string> {
  const { job, ...options } = entry(spec);
  return (await queue.push(job, options)) as string;
}

function jobOperations(queue: Queue, admin: QueueAdmin) {
  return {
    push: (spec: Spec) => push(queue, spec),
    chain: async (specs: Spec[]) => (await queue.chain(specs.map(entry))) as string[],
    status: (id: string) => queue.job(id).status(),
    /** The result, or the code of the error. */
    result: (id: string) =>
      queue
        .job(id)
        .result()
        .catch((error: { code: string }) => error.code),
    cancel: (id: string) => queue.job(id).cancel(),
    history: async (name: string, state: FinishedJobState) =>
      (await admin.history.list({ queue: name, state })).jobs,
    historyCounts: (name: string) => admin.history.counts(name),
    counts: (name: string) => queue.counts(name),
    failed: async (name: string) => (await admin.failed.list({ queue: name })).jobs,
    retry: (name: string, id: string) => admin.failed.retry(id, { queue: name }),
    promote: (name: string, id: string) => admin.browse.promote(name, id),
    pause: (name: string) => admin.pause(name),
    resume: (name: string) => admin.resume(name),
    limits: (name: string) => admin.limits(name),
    /** Calls a method of `QueueAdmin` that the releases do not have. */
    admin: (method: string, ...args: unknown[]): Promise<unknown> =>
      Reflect.get(admin, method).apply(admin, args),
  };
}

function batchOperations(queue: Queue, admin: QueueAdmin) {
  return {
    batch: async (members: Member[], callbacks: Callbacks, options: Options = {}) =>
      (await queue.batch(members.map(member), { ...options, ...entries(callbacks) })).id,
    flow: async (nodes: Record<string, Spec>, callbacks: Callbacks = {}) =>
      (await queue.flow<string>(entries(nodes), entries(callbacks))).id,
    batchStatus: (id: string) => queue.batch(id).status(),
    batchFailures: async (id: string) => (await queue.batch(id).failed()).members,
    batchResults: (id: string) => queue.batch(id).results(),
    addToBatch: (id: string, members: Member[]) => queue.batch(id).add(members.map(member)),
    sealBatch: (id: string) => queue.batch(id).seal(),
    cancelBatch: (id: string) => queue.batch(id).cancel(),
    retryBatch: (id: string) => queue.batch(id).retry(),
    listBatches: async () => (await admin.batches.list()).batches,
  };
}

function scheduleOperations(schedules: QueueSchedules) {
  return {
    upsertSchedule: (name: string, spec: Spec, timing: Partial<ScheduleOptions>) =>
      schedules.upsert(name, { ...entry(spec), ...timing } as ScheduleOptions),
    listSchedules: async () => (await schedules.list()).schedules,
    pauseSchedule: (name: string) => schedules.pause(name),
    resumeSchedule: (name: string) => schedules.resume(name),
    removeSchedule: (name: string) => schedules.remove(name),
    runSchedule: (name: string) => schedules.runNow(name),
  };
}

/** Each of them commits a transaction with jobs for the connection `broker`. */
function outboxOperations(app: INestApplicationContext) {
  const broker = () => app.get<Queue>(getQueueToken('broker'));
  return {
    pushToOutbox: (spec: Spec) => committed((transaction) => push(broker(), { ...spec, transaction })),
    batchToOutbox: (members: Member[], callbacks: Callbacks) =>
      committed(
        async (transaction) =>
          (await broker().batch(members.map(member), { ...entries(callbacks), transaction })).id,
      ),
  };
}

async function operationsOf(app: INestApplicationContext) {
  const [queue, admin] = [app.get(Queue), await app.resolve(QueueAdmin)];
  return {
    ...jobOperations(queue, admin),
    ...batchOperations(queue, admin),
    ...scheduleOperations(await app.resolve(QueueSchedules)),
    ...outboxOperations(app),
  };
}

export type FeatureOperations = Awaited<ReturnType<typeof operationsOf>>;

await serve(featuresModule(), operationsOf);
