// An application that uses the features of version 0.2.0, with APP_HAS_STEPS those of 0.3.0 and 0.4.0, and with
// APP_HAS_ISOLATION those of 0.5.0.
import 'reflect-metadata';
import { once } from 'node:events';
import { Module, type Provider, type Type } from '@nestjs/common';
import {
  FailJobException,
  Handle,
  Job,
  JobDelivery,
  KinetisQueueModule,
  provideJobs,
  provideSchedules,
  Sensitive,
} from '@kinetis/nestjs-queue';
import { report } from './channel.js';
import { committed } from './committed.js';
import { connectionsOfEnvironment } from './connections.js';
import { EXACT_VALUE, LARGE_RESULT, PAYLOAD, SECRET_VALUE } from './payload.js';

/** What a worker reports. */
export interface Observed {
  /** `run` is a call of a handler, and `lost` a push that did not reach its queue. */
  readonly event: 'run' | 'lost';
  readonly label: string;
  readonly id: string;
  readonly attempts?: number;
  readonly scheduledAt?: Date | null;
  readonly idempotencyKey?: string;
  readonly token?: string;
}

export const isFixed = (): boolean => process.env['APP_IS_FIXED'] !== undefined;
const forever = () => new Promise<never>(() => undefined);

/** What a handler does after it has reported its run. A result replaces the default one. */
const BEHAVIOURS = {
  succeed() {},
  fail() {
    if (!isFixed()) throw new FailJobException('Not fixed yet.');
  },
  'throw-once'({ attempts }) {
    if (attempts === 1) throw new Error('The first attempt fails.');
  },
  /** More often than a status has room for. */
  'throw-often'({ attempts }) {
    if (attempts <= 22) throw new Error(`Attempt ${attempts} fails.`);
  },
  async 'log-and-throw-once'(delivery) {
    await delivery.log(`Zoë ${delivery.attempts}`);
    if (delivery.attempts === 1) throw new Error('The first attempt fails.');
  },
  /** Runs until the worker is killed. */
  hang: () => (isFixed() ? undefined : forever()),
  /** The job has committed `complete()` before its report. */
  'complete-and-hang': () => (isFixed() ? undefined : forever()),
  /** Runs until its signal aborts. */
  hold: ({ signal }) => once(signal, 'abort'),
  'pause-group': (delivery) => delivery.pauseGroup({ seconds: 3_600 }),
  'pause-queue': (delivery) => delivery.pauseQueue({ seconds: 3_600 }),
  'pause-queue-briefly': (delivery) => delivery.pauseQueue({ seconds: 5 }),
  'return-large': () => LARGE_RESULT,
  'return-secret': () => SECRET_VALUE,
  'return-not-json': () => EXACT_VALUE,
} satisfies Record<string, (delivery: JobDelivery) => unknown>;

export type Behaviour = keyof typeof BEHAVIOURS;

/** Only the classes of one parent job can share keys. Old releases want a handler. */
@Job()
export class KeyedJob {
  handle(..._: unknown[]): unknown {
    return undefined;
  }
}

/** A retry waits until the test promotes it. */
@Job({ maxAttempts: 3, backoff: 3_600 })
export class Step extends KeyedJob {
  constructor(
    readonly label: string,
    readonly behaviour: Behaviour,
    readonly date: Date,
    readonly data: unknown,
  ) {
    super();
  }

  @Handle()
  override handle(delivery: JobDelivery): Promise<unknown> {
    return run(this, delivery);
  }
}

/** It has the default backoff. */
@Job({ maxAttempts: 3 })
export class SecretStep extends KeyedJob {
  constructor(
    readonly label: string,
    readonly behaviour: Behaviour,
    readonly date: Date,
    readonly data: unknown,
    @Sensitive() readonly token: string,
  ) {
    super();
  }

  @Handle()
  override handle(delivery: JobDelivery): Promise<unknown> {
    return run(this, delivery, { token: this.token });
  }
}

export const isInterrupted = (queue: string): boolean =>
  ['crashing', 'handed-on', 'crashing-ordered'].includes(queue);

/** A job for the worker that is killed. The next worker takes it over without a backoff. */
@Job({ maxAttempts: 100, backoff: 0 })
export class InterruptedStep extends KeyedJob {
  constructor(
    readonly label: string,
    readonly behaviour: Behaviour,
    readonly date: Date,
    readonly data: unknown,
  ) {
    super();
  }

  @Handle()
  override handle(delivery: JobDelivery): Promise<unknown> {
    return run(this, delivery);
  }
}

/** Only a worker that is fixed has this class. */
@Job({ args: ['label', 'behaviour', 'date', 'data'], maxAttempts: null, backoff: 0 })
class DeployedStep extends Step {}

async function run(
  { label, behaviour, date, data }: Step,
  delivery: JobDelivery,
  more: object = {},
): Promise<unknown> {
  const { id, attempts, metadata, group, batchId, schedule, scheduledAt } = delivery;
  const results = label.startsWith('flow') ? await delivery.results() : null;
  await delivery.progress({ attempts });
  if (behaviour === 'complete-and-hang')
    await committed((transaction) => delivery.complete({ transaction, result: { completed: label } }));
  const facts = { id, attempts, metadata, group, batchId, schedule, scheduledAt, results };
  void report({ event: 'run', label, date, data, ...facts, ...more });
  return (await BEHAVIOURS[behaviour](delivery)) ?? { label };
}

export const hasSteps = (): boolean => process.env['APP_HAS_STEPS'] !== undefined;

/** Version 0.2.0 cannot load these files. */
async function laterProviders(): Promise<Provider[]> {
  const { Workflow, InterruptedWorkflow } = await import('./workflow.js');
  const { SecretFields } = await import('./secret-fields.js');
  const { BullMq } = await import('./bullmq.js');
  return [...provideJobs(Workflow, InterruptedWorkflow, SecretFields), BullMq];
}

export const hasIsolation = (): boolean => process.env['APP_HAS_ISOLATION'] !== undefined;

/** Versions before 0.5.0 cannot load this file. */
async function isolatedProviders(): Promise<Provider[]> {
  const { IsolatedStep } = await import('./isolated.js');
  return provideJobs(IsolatedStep);
}

/** Only the healthy workers of the writer declare it. */
function deletedSchedule(): Provider[] {
  if (process.env['APP_HAS_DELETED_SCHEDULE'] === undefined) return [];
  const job = () => new InterruptedStep('deleted schedule', 'succeed', PAYLOAD.date, PAYLOAD.data);
  return provideSchedules({
    name: 'deleted',
    everySeconds: 1,
    queue: 'crashing',
    metadata: PAYLOAD.metadata,
    job,
  });
}

export async function featuresModule(): Promise<Type> {
  const connections = connectionsOfEnvironment(hasSteps() ? { monitoring: true, appVersion: 'shop-1' } : {});
  const later = hasSteps() ? await laterProviders() : [];
  if (hasIsolation()) later.push(...(await isolatedProviders()));
  const isolation = hasIsolation() && { isolation: { entry: 'isolated-worker.js', maxProcesses: 1 } };
  const declared = provideSchedules({
    name: 'declared',
    everySeconds: 1,
    missed: 'all',
    queue: 'all',
    metadata: PAYLOAD.metadata,
    job: () => new Step('declared schedule', 'succeed', PAYLOAD.date, PAYLOAD.data),
  });
  @Module({
    imports: [KinetisQueueModule.forRoot({ connections, ...isolation })],
    providers: [
      ...provideJobs(Step, SecretStep, InterruptedStep, ...(isFixed() ? [DeployedStep] : [])),
      ...declared,
      ...deletedSchedule(),
      ...later,
    ],
  })
  class FeaturesModule {}
  return FeaturesModule;
}
