import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { FailJobException, Handle, Job, JobDelivery, JobSteps, Queue } from '@kinetis/nestjs-queue';
import { HistoryWriter } from '../history/history-writer.js';
import { FaultActs } from './fault-acts.js';
import { faultVariable } from './fault-environment.js';
import { FEATURE_QUEUE, type FeaturePlan, type FeatureRole } from './feature-plan.js';

/** Every third due time of a schedule runs into the next one. */
const OVERLAPPING_MS = 1_100;

/** The first job in each of these roles kills its worker after its effect. */
export const FATAL_ROLES = process.env['FAULT_FATAL_ROLES']?.split(',') ?? [];

export const FEATURE_JOB_OPTIONS = {
  queue: FEATURE_QUEUE,
  maxAttempts: 100,
  backoff: 0.1,
  leaseSeconds: Number(faultVariable('FAULT_LEASE_SECONDS')),
};

let runs = 0;

/** Only the classes of one parent job can share keys. */
@Job()
class KeyedJob {}

/**
 * Records its runs, and returns the name of the run. It ignores its signal, as a handler may. It has enough attempts for any
 * fault, and its own lease, because a claim on RabbitMQ would otherwise last for 30 seconds.
 */
@Job(FEATURE_JOB_OPTIONS)
export class FeatureJob extends KeyedJob {
  constructor(readonly plan: string) {
    super();
  }

  static of(plan: FeaturePlan): FeatureJob {
    return new FeatureJob(JSON.stringify(plan));
  }

  @Handle()
  async handle(
    history: HistoryWriter,
    acts: FaultActs,
    queue: Queue,
    delivery: JobDelivery,
  ): Promise<string> {
    const plan = JSON.parse(this.plan) as FeaturePlan;
    const dueAt = delivery.scheduledAt?.getTime();
    runs += 1;
    const run = `${history.name} ${runs}`;
    const { role, of, step } = plan;
    history.write({ kind: 'run-start', run, id: delivery.id, role, of, step: dueAt ?? step });
    try {
      await sleep(dueAt !== undefined && dueAt % 3_000 < 1_000 ? OVERLAPPING_MS : plan.durationMs);
      await act(plan, history, queue, delivery);
    } catch (error) {
      history.write({
        kind: 'run-end',
        run,
        outcome: error instanceof FailJobException ? 'failed' : 'threw',
      });
      throw error;
    }
    history.write({ kind: 'run-end', run, outcome: 'returned' });
    if (FATAL_ROLES.includes(role)) acts.die(role);
    return run;
  }
}

/** Runs its plan in two steps, and sleeps between them. */
@Job({ ...FEATURE_JOB_OPTIONS, steps: true })
export class SteppedJob extends KeyedJob {
  constructor(readonly plan: string) {
    super();
  }

  @Handle()
  async handle(
    history: HistoryWriter,
    acts: FaultActs,
    queue: Queue,
    delivery: JobDelivery,
    steps: JobSteps,
  ): Promise<string> {
    const plan = JSON.parse(this.plan) as FeaturePlan;
    const run = (role: FeatureRole) =>
      steps.run(role, () => FeatureJob.of({ ...plan, role }).handle(history, acts, queue, delivery));
    await run('first-step');
    await steps.sleep('pause', { seconds: 0.3 });
    return run(plan.role);
  }
}

async function act(plan: FeaturePlan, history: HistoryWriter, queue: Queue, delivery: JobDelivery) {
  const retryMark = join(faultVariable('FAULT_FOLDER'), `${plan.of}.retried`);
  if (plan.act === 'throws-once' && delivery.attempts === 1) throw new Error('as planned');
  if (plan.act === 'fails' || (plan.act === 'fails-until-retry' && !existsSync(retryMark)))
    throw new FailJobException('as planned');
  if (plan.act === 'retries') {
    writeFileSync(retryMark, '');
    await queue.batch(delivery).retry();
  }
  if (plan.after === undefined) return;
  const results = await delivery.results<Record<string, unknown>>();
  for (const name of plan.after.filter((each) => typeof results[each] !== 'string'))
    history.write({ kind: 'defect', text: `a job of ${plan.of} did not receive the result of ${name}` });
}
