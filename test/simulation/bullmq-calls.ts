// The calls of the BullMQ classes that an event names in its option `method`. The event's type says which rules apply.
import { type FlowJob, type FlowProducer, Job as BullJob, type Queue } from '../../lib/bullmq.js';
import type { Job, Ledger } from './ledger.js';
import { type JobPlan, SCHEDULE_RUNS } from './plan.js';

interface Given {
  ledger: Ledger;
  bull: Queue;
  flowProducer(): FlowProducer;
  /** The target of the event. */
  job: Job;
  /** The jobs to add. */
  plans: JobPlan[];
  seconds: number;
  everySeconds: number;
  state: 'completed' | 'failed';
  schedule: string;
}

function sourceOf(ledger: Ledger, plan: JobPlan) {
  const { after: _, ...opts } = plan.options;
  return { name: 'bullmq', data: ledger.dataOf(plan), opts };
}

/** The object that `add()` has returned to the application. */
function objectOf({ ledger, bull, job }: Given) {
  const { name, data, opts } = sourceOf(ledger, job.plan);
  return new BullJob(bull, name, data, opts, opts.jobId ?? job.id);
}

/** These return the id of each job. */
export const BULLMQ_ADDS: Record<string, (given: Given) => Promise<string[]>> = {
  addBulk: async ({ ledger, bull, plans }) =>
    (await bull.addBulk(plans.map((plan) => sourceOf(ledger, plan)))).map(({ id }) => id),
  /** The last job is the parent of the others. */
  async addFlow({ ledger, flowProducer, plans }) {
    const nodes: FlowJob[] = plans.map((plan) => ({ ...sourceOf(ledger, plan), queueName: 'bull' }));
    const { job, children } = await flowProducer().add({ ...nodes.pop(), children: nodes });
    return [...children.map((child) => child.job.id), job.id];
  },
  async upsertJobScheduler({ ledger, bull, plans: [plan], everySeconds }) {
    await bull.upsertJobScheduler(
      plan.name,
      { every: everySeconds * 1_000, limit: SCHEDULE_RUNS },
      sourceOf(ledger, plan),
    );
    return [];
  },
};

/** If one of these resolves, it must have had its effect. */
export const BULLMQ_CHANGES: Record<string, (given: Given) => Promise<unknown>> = {
  retry: (given) => objectOf(given).retry(given.state as 'failed'),
  promote: (given) => objectOf(given).promote(),
  promoteJobs: ({ bull }) => bull.promoteJobs(),
  changeDelay: (given) => objectOf(given).changeDelay(given.seconds * 1_000),
  updateData: (given) => objectOf(given).updateData({ name: given.job.plan.name, isUpdated: true }),
  remove: (given) => objectOf(given).remove(),
  drain: ({ bull }) => bull.drain(true),
  clean: ({ bull, state }) => bull.clean(0, 0, state),
  removeJobScheduler: ({ bull, schedule }) => bull.removeJobScheduler(schedule),
};

/** BullMQ's errors for a job that is missing, active or in another state. */
export const isAboutState = (error) => error.code < 0 || error.message.includes('locked by another worker');
