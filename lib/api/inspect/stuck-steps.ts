// What `doctor` and the dashboard say about jobs with steps that need an operator.
import type { StepStatus } from '../../contract/index.js';
import { describeWait, type OwingJob, type StepsAdmin, type WaitingJob } from '../../features/steps/index.js';
import { formatErrorLine } from '../../internal/format.js';

const PAGE_SIZE = 100;
const MAX_ERROR_WIDTH = 200;

interface OwingQueue {
  readonly queue: string;
  readonly oldest: OwingJob;
  readonly count: number;
}

/** Groups the jobs that owe undos by queue. It reads only the oldest `maxJobs`. */
export async function owingQueues(
  steps: StepsAdmin,
  maxJobs = Infinity,
): Promise<{ readonly queues: OwingQueue[]; readonly isComplete: boolean }> {
  const queues = new Map<string, OwingQueue>();
  let cursor: string | null | undefined;
  for (let read = 0; cursor !== null && read < maxJobs; read += PAGE_SIZE) {
    const page = await steps.owing({ limit: PAGE_SIZE, cursor });
    for (const job of page.jobs) {
      const { oldest = job, count = 0 } = queues.get(job.queue) ?? {};
      queues.set(job.queue, { queue: job.queue, oldest, count: count + 1 });
    }
    cursor = page.cursor;
  }
  return { queues: [...queues.values()], isComplete: cursor === null };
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

export function whyWaiting({ waitingFor, rejection }: WaitingJob): string {
  return rejection ? describeRejection(rejection) : waitingFor.slice(0, 2).map(describeWait).join(' ');
}
