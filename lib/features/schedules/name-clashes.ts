// Finds the names that running deployments use for different things. A rolling deploy looks the same until its old workers stop.
import { formatFirst, formatWhen } from '../../internal/format.js';
import type { Deployment, ScheduledJob } from './deployment-record.js';
import { newestPlan, type ScheduleState } from './schedule-record.js';

const MAX_NAMED_JOBS = 5;
/** A replaced schedule is reported for this long, because nothing shows that its application has stored it under a new name. */
const REPLACED_MS = 24 * 3_600_000;
const OF_A_DEPLOY = 'If a deploy is making this change, it ends when the old workers have stopped';

/** A clash in words. `message` continues a sentence that begins with the topic. */
export interface NameClash {
  /** It is the same for every report of one clash. */
  readonly key: string;
  readonly topic: string;
  readonly message: string;
  readonly fix: string;
  readonly queues: readonly [string, string];
}

/** Returns one clash for each pair of queues on which the two deployments run jobs of the same name. */
export function classClashes(own: Deployment, other: Deployment): NameClash[] {
  const ownQueues = new Map(
    own.jobs.flatMap(([name, queue, isWatched]) => (isWatched ? [[name, queue]] : [])),
  );
  const byQueues = new Map<string, { readonly queues: [string, string]; readonly names: string[] }>();
  for (const [name, otherQueue, isWatched] of other.jobs) {
    const queue = ownQueues.get(name);
    if (!isWatched || queue === undefined || queue === otherQueue) continue;
    const key = `classes:${[queue, otherQueue].sort().join()}`;
    byQueues.getOrInsert(key, { queues: [queue, otherQueue], names: [] }).names.push(name);
  }
  return [...byQueues].map(([key, { queues, names }]) => {
    const [first, ...others] = names;
    return {
      key,
      topic: `job name ${first}`,
      message:
        `belongs to a class on the queue "${queues[0]}" in some workers, and on "${queues[1]}" in others. ` +
        (others.length > 0 ? `The same goes for ${formatFirst(others, MAX_NAMED_JOBS - 1)}. ` : '') +
        'Its run-time schedules and inbox rows can reach the wrong handler',
      fix: `give each application's class its own name, with @Job({ name: '…' }). ${OF_A_DEPLOY}`,
      queues,
    };
  });
}

/** Returns the schedules that the two deployments declare differently. */
export function scheduleClashes(own: Deployment, other: Deployment): NameClash[] {
  const declared = new Map(own.schedules.map((schedule) => [schedule.name, schedule]));
  return other.schedules.flatMap((second) => {
    const first = declared.get(second.name);
    if (first === undefined) return [];
    const sides = [first, second].map((each) => `${describe(each)} ${each.timing}`);
    if (sides[0] === sides[1]) return [];
    return {
      key: `schedule:${first.name}:${sides.toSorted().join()}`,
      topic: `schedule ${first.name}`,
      message:
        `pushes ${sides[0]} in some workers, and ${sides[1]} in others. Both timings fire, and a due time that they ` +
        'share runs only one of the jobs',
      fix: `give each application's schedule its own name. ${OF_A_DEPLOY}`,
      queues: [first.queue, second.queue] as const,
    };
  });
}

/** Returns a clash if a schedule has replaced another application's: some workers have the old job, and none has both jobs. */
export function replacementClashes(
  name: string,
  state: ScheduleState | null,
  deployments: readonly Deployment[],
  now: number,
): NameClash[] {
  const replaced = state?.replaced;
  if (!state || !replaced || now - replaced.at > REPLACED_MS) return [];
  const plan = newestPlan(state);
  const owners = deployments.filter((each) => hasJob(each, replaced));
  if (owners.length === 0 || owners.some((each) => hasJob(each, plan))) return [];
  return [
    {
      key: `replaced:${replaced.job}:${plan.job}`,
      topic: `schedule ${name}`,
      message:
        `pushed ${describe(replaced)}, and now pushes ${describe(plan)}. No worker has both jobs, so one application ` +
        `may have replaced the schedule of another ${formatWhen(new Date(replaced.at))}`,
      fix: `give each application's schedule its own name, and call upsert() again for the first. ${OF_A_DEPLOY}`,
      queues: [plan.queue, replaced.queue],
    },
  ];
}

function hasJob({ jobs }: Deployment, { job }: ScheduledJob): boolean {
  return jobs.some(([name]) => name === job);
}

function describe({ job, queue }: ScheduledJob): string {
  return `${job} to the queue "${queue}"`;
}
