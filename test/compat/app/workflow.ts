// Jobs with durable steps, which exist since version 0.3.0. The test gives each job its list of steps.
import { FailJobException, Handle, Job, JobDelivery } from '@kinetis/nestjs-queue';
import { report } from './channel.js';
import { isCrashing } from './connections.js';
import { type Behaviour, isInterrupted, isFixed, KeyedJob, Step } from './features.module.js';
import { EXACT_VALUE, PAYLOAD, SECRET_VALUE } from './payload.js';

/** All succeed in a worker that is fixed. Only `throw` is retried. `fail-then-hang` hangs in the worker that is killed. */
type Work = 'succeed' | 'fail' | 'throw' | 'hang' | 'fail-then-hang';

/** The first field of a step is its name. A `run` reports that name as its label, and its undo "undo <name>". */
export type Planned =
  | {
      readonly run: string;
      readonly work?: Work;
      readonly undo?: Work;
      /** Once the step has run, only a fixed worker has its undo, as if a deploy had removed it. */
      readonly losesUndo?: boolean;
      readonly backoff?: number;
      readonly sensitive?: boolean;
      /** A fixed worker does not mark the step as sensitive, as if a deploy had removed the option. */
      readonly losesMark?: boolean;
    }
  | { readonly leak: string }
  | { readonly sleep: string; readonly seconds: number }
  | { readonly waitFor: string; readonly timeoutSeconds?: number; readonly sensitive?: boolean }
  | { readonly child: string; readonly queue: string; readonly plan: readonly Planned[] }
  | { readonly plainChild: string; readonly queue: string; readonly behaviour: Behaviour }
  | { readonly all: readonly Planned[] }
  | { readonly caught: Planned }
  /** Its value is the message of what the step has thrown. */
  | { readonly messageOf: Planned };

@Job({ steps: true, maxAttempts: 100, backoff: 0 })
export class Workflow extends KeyedJob {
  constructor(
    readonly plan: unknown,
    readonly date: Date,
    readonly data: unknown,
  ) {
    super();
  }

  /** Returns the values of the steps. */
  @Handle()
  override async handle(delivery: JobDelivery): Promise<unknown[]> {
    const values: unknown[] = [];
    for (const planned of this.plan as Planned[]) values.push((await take(planned, this, delivery)) ?? null);
    return values;
  }
}

/** A job for the worker that is killed. */
@Job({ steps: true, maxAttempts: 100, backoff: 0, args: ['plan', 'date', 'data'] })
export class InterruptedWorkflow extends Workflow {}

export function workflowOf(queue: string, plan: readonly Planned[]): Workflow {
  return new (isInterrupted(queue) ? InterruptedWorkflow : Workflow)(plan, PAYLOAD.date, PAYLOAD.data);
}

/** The jobs whose step with `losesUndo` has run in this process. */
const jobsWithoutUndos = new Set<string>();

function failWithSecret(): never {
  throw new FailJobException(`Rejected ${SECRET_VALUE.token} today.`);
}

function innermostMessage({ cause, message }: Error): string {
  return cause instanceof Error ? innermostMessage(cause) : message;
}

async function take(planned: Planned, job: Workflow, delivery: JobDelivery): Promise<unknown> {
  const { date, data } = job;
  const { id, metadata, steps } = delivery;
  if ('all' in planned) return Promise.all(planned.all.map((each) => take(each, job, delivery)));
  if ('caught' in planned) return take(planned.caught, job, delivery).catch(() => 'caught');
  if ('messageOf' in planned) return take(planned.messageOf, job, delivery).catch(innermostMessage);
  if ('sleep' in planned) return steps.sleep(planned.sleep, { seconds: planned.seconds });
  if ('leak' in planned) return steps.run(planned.leak, failWithSecret);
  if ('waitFor' in planned) {
    const { waitFor, ...options } = planned;
    return (await steps.waitFor(waitFor, options))?.data;
  }
  if ('child' in planned) {
    const { child, queue, plan } = planned;
    return steps.job(child, workflowOf(queue, plan), { queue, metadata });
  }
  if ('plainChild' in planned) {
    const { plainChild, queue, behaviour } = planned;
    return steps.job(plainChild, new Step(plainChild, behaviour, date, data), { queue, metadata });
  }
  async function perform(work: Work, facts: object): Promise<void> {
    await report({ event: 'run', id, date, data, metadata, ...facts });
    if (work === 'succeed' || isFixed()) return;
    if (work === 'fail' || (work === 'fail-then-hang' && !isCrashing()))
      throw new FailJobException('Not fixed yet.');
    if (work === 'throw') throw new Error('Not fixed yet.');
    await new Promise(() => undefined);
  }
  const { run: label, work = 'succeed', undo, losesUndo, losesMark, ...options } = planned;
  const hasUndo = undo !== undefined && (isFixed() || !jobsWithoutUndos.has(id));
  return steps.run(
    label,
    async ({ idempotencyKey, cursor, checkpoint }) => {
      if (losesUndo) jobsWithoutUndos.add(id);
      if (work === 'hang') await checkpoint(EXACT_VALUE);
      await perform(work, { label, idempotencyKey, cursor });
      return options.sensitive ? SECRET_VALUE : EXACT_VALUE;
    },
    {
      ...options,
      ...(losesMark && isFixed() && { sensitive: false }),
      ...(hasUndo && {
        undo: (value, { idempotencyKey }) => perform(undo, { label: `undo ${label}`, idempotencyKey, value }),
      }),
    },
  );
}
