// What `doctor` and the dashboard say about jobs with steps that need an operator.
import type { StepStatus } from '../../contract/index.js';
import { describeWait, type OwingJob, type StepsAdmin, type WaitingJob } from '../../features/steps/index.js';
import { eachPage } from '../../internal/each-page.js';
import { formatErrorLine } from '../../internal/format.js';

const MAX_ERROR_WIDTH = 200;

/** Returns the jobs that owe undos, oldest first. It stops once it has `maxJobs`. */
export async function owingJobs(steps: StepsAdmin, maxJobs = Infinity): Promise<OwingJob[]> {
  const jobs: OwingJob[] = [];
  for await (const page of eachPage((start) => steps.owing({ limit: 100, ...start }))) {
    jobs.push(...page.jobs);
    if (jobs.length >= maxJobs) break;
  }
  return jobs;
}

/** Names the step of the first owed undo, with the reason. */
export function describeOwed([first, ...others]: readonly StepStatus[]): string {
  const why = first?.error
    ? ` (${formatErrorLine(first.error.name, first.error.message, MAX_ERROR_WIDTH)})`
    : '';
  return `"${first?.name}"${why}${others.length > 0 ? ' and more' : ''}`;
}

export function describeRejection(rejection: string): string {
  return `Its wait is over, but the backend rejects it: ${rejection}`;
}

export function whyWaiting({
  waitingFor,
  rejection,
}: Pick<WaitingJob, 'waitingFor'> & { readonly rejection?: string | undefined }): string {
  return rejection ? describeRejection(rejection) : waitingFor.slice(0, 2).map(describeWait).join(' ');
}
