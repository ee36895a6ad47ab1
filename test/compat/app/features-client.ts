// A producer and operator of the application in features.module.ts.
import 'reflect-metadata';
import type { INestApplicationContext } from '@nestjs/common';
import {
  type BatchEntry,
  type BatchOptions,
  type FinishedJobState,
  getQueueToken,
  type JobDetails,
  type JobStart,
  type LimitStatus,
  type PushOptions,
  Queue,
  QueueAdmin,
  QueueSchedules,
  type ScheduleOptions,
} from '@kinetis/nestjs-queue';
import { serve } from './channel.js';
import { committed } from './committed.js';
import {
  type Behaviour,
  featuresModule,
  isInterrupted,
  hasSteps,
  InterruptedStep,
  SecretStep,
  Step,
} from './features.module.js';
import { inboxOperations } from './inbox.js';
import { PAYLOAD, SECRET_VALUE } from './payload.js';
import type { Planned } from './workflow.js';

/** A job with its push options. The label identifies it in the reports of the workers. */
export interface Spec extends PushOptions {
  readonly label: string;
  readonly queue: string;
  readonly behaviour?: Behaviour;
  /** The job gets a sensitive argument. */
  readonly hasSecret?: boolean;
  readonly after?: readonly string[];
  readonly runAnyway?: boolean;
}

/** A list is a chain. */
type Member = Spec | Spec[];
type Callbacks = Partial<Record<'onSuccess' | 'onFailure' | 'onFinish', Spec>>;
type Options = Pick<BatchOptions, 'name' | 'open' | 'deadlineSeconds'>;

function entry({ label, behaviour = 'succeed', hasSecret, ...options }: Spec) {
  const args = [label, behaviour, PAYLOAD.date, PAYLOAD.data] as const;
  const job = hasSecret
    ? new SecretStep(...args, SECRET_VALUE.token)
    : new (isInterrupted(options.queue) ? InterruptedStep : Step)(...args);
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

/** The versions derive different fields for a rate that has no `burst`. `pausedGroups` has replaced a flag of each group. */
function withPlainRates(status: LimitStatus): LimitStatus {
  return JSON.parse(JSON.stringify(status), (key, value) => {
    if (key === 'isPausedUntilResumed') return undefined;
    return key === 'rate' && value !== null ? { max: value.max, perSeconds: value.perSeconds } : value;
  });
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
    limits: async (name: string) => withPlainRates(await admin.limits(name)),
    /** Calls a method of `QueueAdmin` by its path, such as `steps.count`. */
    admin(path: string, ...args: unknown[]): Promise<unknown> {
      const [method, part] = path.split('.').toReversed() as [string, string?];
      const target = part === undefined ? admin : Reflect.get(admin, part);
      return target[method](...args);
    },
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
    /** Leaves out the schedulers of the BullMQ classes, whose queues have a prefix, and a count that grows with the clock. */
    listSchedules: async () =>
      (await schedules.list()).schedules
        .filter(({ name }) => !name.includes('shop--'))
        .map((each) => ({ ...each, ...(each.pause && { pause: { since: each.pause.since } }) })),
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

/** The operations that need version 0.3.0 or a later one. */
async function laterOperations(app: INestApplicationContext, queue: Queue, admin: QueueAdmin) {
  const { workflowOf } = await import('./workflow.js');
  const { SecretFields } = await import('./secret-fields.js');
  const { BullMq, bullOperations } = await import('./bullmq.js');
  const { interruptAfter, signalAndCopyMessages, storeMessages } = await import('./faults.js');
  const { metadata } = PAYLOAD;
  return {
    ...bullOperations(app.get(BullMq)),
    workflow: async (name: string, plan: readonly Planned[], options: PushOptions = {}) =>
      (await queue.push(workflowOf(name, plan), { queue: name, metadata, ...options })) as string,
    workflowBatch: async (name: string, plan: readonly Planned[]) =>
      (await queue.batch([{ job: workflowOf(name, plan), queue: name, metadata }])).id,
    pushSecretFields: async (name: string) =>
      (await queue.push(new SecretFields(SECRET_VALUE), { queue: name, track: true })) as string,
    async pushIsolated(name: string, crashes: boolean) {
      const { IsolatedStep } = await import('./isolated.js');
      const job = new IsolatedStep(crashes, PAYLOAD.date, PAYLOAD.data);
      return (await queue.push(job, { queue: name, metadata })) as string;
    },
    signal: (id: string, name: string, data: unknown, options: { key?: string } = {}) =>
      queue.job(id).signal(name, data, options),
    signalAndCopyMessages,
    storeMessages,
    timeline: (id: string) => queue.job(id).steps(),
    waitingJobs: async (name: string) => (await admin.steps.waiting({ queue: name })).jobs,
    pushInTransaction: (spec: Spec) => committed((transaction) => push(queue, { ...spec, transaction })),
    cancelFromBroker: (id: string) => app.get<Queue>(getQueueToken('broker')).job(id).cancel(),
    async interruptRemoval(name: string) {
      const { jobs } = await admin.browse.list({ queue: name, state: 'ready' });
      await interruptAfter('removeJob', (own) => own.admin.browse.remove(name, jobs[0]!.id));
    },
    interruptClearing: (name: string) => interruptAfter('clear', (own) => own.clearable.clear(name)),
    async find(name: string, key: string) {
      const job = await queue.find(key, { queue: name });
      return job && { id: job.id, name: job.name, isTracked: job.isTracked };
    },
    runNow: async (name: string, key: string) =>
      (await queue.find(key, { queue: name }))?.reschedule({ delaySeconds: 0 }),
    async details(id: string) {
      const found: (JobDetails & { attemptHistory?: JobStart[] }) | null = await queue.job(id).details();
      if (found === null) return null;
      // Releases also list the attempts, and those before 0.5.0 list nothing else.
      const { attemptHistory, ...details } = found;
      return { ...details, startHistory: details.startHistory ?? { starts: attemptHistory } };
    },
    /** Leaves out the periods, which move with the clock. */
    async metrics(name: string) {
      const { monitoredSince, total, jobs } = await admin.metrics(name);
      return { monitoredSince, total: { ...total, from: null }, jobs };
    },
  };
}

async function operationsOf(app: INestApplicationContext) {
  const [queue, admin] = [app.get(Queue), await app.resolve(QueueAdmin)];
  return {
    ...jobOperations(queue, admin),
    ...batchOperations(queue, admin),
    ...scheduleOperations(await app.resolve(QueueSchedules)),
    ...outboxOperations(app),
    ...inboxOperations,
    ...(hasSteps() ? await laterOperations(app, queue, admin) : (undefined as never)),
  };
}

export type FeatureOperations = Awaited<ReturnType<typeof operationsOf>>;

await serve(await featuresModule(), operationsOf);
