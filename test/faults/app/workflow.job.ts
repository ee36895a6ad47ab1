import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { FailJobException, Handle, Job, JobDelivery, Queue } from '@kinetis/nestjs-queue';
import type { StepEntry } from '../history/entries.js';
import { HistoryWriter } from '../history/history-writer.js';
import { FaultActs } from './fault-acts.js';
import { childOf, WORKFLOW_ENDINGS, type WorkflowPlan } from './feature-plan.js';
import { FATAL_ROLES, FEATURE_JOB_OPTIONS } from './feature.job.js';

/** A job with undos, a sleep, a signal and a child. */
@Job({ ...FEATURE_JOB_OPTIONS, steps: true })
export class WorkflowJob {
  constructor(readonly plan: string) {}

  @Handle()
  async handle(history: HistoryWriter, acts: FaultActs, delivery: JobDelivery): Promise<void> {
    const plan = JSON.parse(this.plan) as WorkflowPlan;
    const { id, steps } = delivery;
    const run = undoableSteps(history, acts, delivery, plan);
    await run('reserve');
    await steps.sleep('pause', { seconds: 0.2 });
    const child = steps.job('parcel', new WorkflowChildJob(this.plan, id));
    await steps.waitFor('packed');
    await run('charge');
    if (plan.ending === 'fails-before-child') await steps.run('fail', fail);
    await child;
    await run('ship');
    if (plan.ending === 'fails-after-child') await steps.run('fail', fail);
  }
}

/** The child signals and cancels its parent, because the pusher has no id if its push threw. */
@Job({ ...FEATURE_JOB_OPTIONS, steps: true })
export class WorkflowChildJob {
  constructor(
    readonly plan: string,
    readonly parentId: string,
  ) {}

  @Handle()
  async handle(history: HistoryWriter, acts: FaultActs, queue: Queue, delivery: JobDelivery): Promise<void> {
    const plan = JSON.parse(this.plan) as WorkflowPlan;
    const { steps } = delivery;
    const parent = queue.job(this.parentId);
    const run = undoableSteps(history, acts, delivery, { ...plan, of: childOf(plan.of) });
    await run('pack');
    await steps.run('signal', () => parent.signal('packed'));
    await run('label');
    if (plan.ending === 'child-fails') await steps.run('fail', fail);
    if (plan.ending === 'cancelled') await steps.run('cancel', () => parent.cancel());
    if (WORKFLOW_ENDINGS[plan.ending].child === 'cancelled') await steps.waitFor('never');
  }
}

/** Returns a function that runs a step with an undo, and records both. Each run of a step has its own value. */
function undoableSteps(
  history: HistoryWriter,
  acts: FaultActs,
  { id, steps }: JobDelivery,
  { of, durationMs }: WorkflowPlan,
) {
  return async (name: string): Promise<void> => {
    const record = (event: StepEntry['event'], value: string, key?: string) =>
      history.write({ kind: 'step', event, id, of, name, value, key });
    const received = await steps.run(
      name,
      async ({ idempotencyKey, attempt }) => {
        const value = randomUUID();
        record('started', value, idempotencyKey);
        await sleep(durationMs);
        if (name === 'ship' && attempt === 1) throw new Error('as planned');
        record('returned', value);
        return value;
      },
      {
        async undo(value) {
          record('undo-started', value);
          await sleep(durationMs);
          if (FATAL_ROLES.includes('undo')) acts.die('undo');
          record('undone', value);
        },
      },
    );
    record('received', received);
  };
}

function fail(): never {
  throw new FailJobException('as planned');
}
