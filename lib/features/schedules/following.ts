// A run-time schedule follows its job when a deploy moves the class to another queue. But a class of that name on another queue
// may also belong to a canary or to another application. So every worker, even one that lacks the class, takes the first of:
//
// | Queue                            | If                                                    |
// | -------------------------------- | ----------------------------------------------------- |
// | The one that `upsert()` stored   | A running worker watches it, with the class on it     |
// | The schedule's present one       | The same                                              |
// | Any other                        | The same                                              |
// | That of this process's own class | It has the class, as when those workers scale to zero |
// | The schedule's present one       | Otherwise                                             |
import type { QueueConnection } from '../../queue/index.js';
import type { Deployments } from './deployments.js';
import { newestPlan, type ScheduleState, withQueue } from './schedule-record.js';

/** Returns the same state if the schedule stays in its queue. `now` is the store's time. */
export async function inQueueOfJob(
  connection: QueueConnection,
  deployments: Deployments,
  name: string,
  state: ScheduleState,
  now: number,
): Promise<ScheduleState> {
  const { job, queue: present, homeQueue = present, followsJob } = newestPlan(state);
  if (state.template === null || followsJob === false) return state;
  const declared = deployments.declaredQueue(job) ?? present;
  if (followsJob === undefined) {
    if (declared !== present)
      connection.warnOnce(
        `The schedule "${name}" pushes ${job} to the queue "${present}", but that job declares "${declared}". ` +
          'Check that a worker watches the first queue, and call upsert() again to move the schedule or to confirm its queue.',
        `moved:${job}:${present}`,
      );
    return state;
  }
  const own = deployments.servedQueues(job);
  const served = own.includes(homeQueue) ? own : [...own, ...(await deployments.servedByOthers(job, now))];
  const queue = [homeQueue, present].find((each) => served.includes(each)) ?? served[0] ?? declared;
  if (queue !== present && queue !== homeQueue)
    connection.warnOnce(
      `The run-time schedules of ${job} move from the queue "${present}" to "${queue}", because no running worker has ` +
        "that class on the first queue. If the two classes belong to different applications, rename one with @Job({ name: '…' }).",
      `moved:${job}:${present}`,
    );
  return withQueue(state, queue);
}
