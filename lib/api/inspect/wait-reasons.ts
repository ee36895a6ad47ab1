import {
  type BrowsingBackend,
  canBrowse,
  hasBudget,
  hasGroups,
  isPausedByOperator,
  marksOf,
  QueueNotAdministrableException,
  type StepTimeline,
  type StoredJob,
} from '../../contract/index.js';
import type { BatchNode } from '../../features/batches/index.js';
import { Budgets, describeBudgetWait } from '../../features/budgets/index.js';
import { Debouncer } from '../../features/debounce/index.js';
import { limitPauseIn, Limits, pauseAge, queuePauseIn } from '../../features/limits/index.js';
import type { WorkerInfo } from '../../features/monitoring/index.js';
import { describeWait, Steps } from '../../features/steps/index.js';
import type { JobRecord } from '../../features/tracking/index.js';
import { formatAge, formatCount, formatJobs, formatWhen } from '../../internal/format.js';
import { ignoreOutage, jobIn, type QueueConnection } from '../../queue/index.js';
import { slotsFor, workersOf } from './fleet.js';
import { type JobSummary, Summarizer } from './job-summary.js';
import { limitCause } from './limit-causes.js';
import { locate, type Located, summaryOfLocated } from './locate.js';
import { pagesOf, queuedSource } from './scan.js';
import { describeRejection } from './stuck-steps.js';

const MAX_POSITION = 1_000;
const MAX_STEPS = 10;

/** One reason why a job is not running. */
export interface WaitReason {
  /** Such as `delayed`, `paused` or `no-worker`. docs/operations/troubleshooting.md lists them, and later versions may add more. */
  readonly code: string;
  readonly message: string;
  /** The queues of the other jobs that the message names. */
  readonly queues?: readonly (string | null)[];
  /** The earlier job of its chain that the job waits for, if `explain()` can find that one. */
  readonly job?: Pick<JobSummary, 'id' | 'name' | 'queue'>;
}

interface Facts {
  readonly job: JobSummary;
  readonly located: Located;
  readonly workers: readonly WorkerInfo[] | null;
  readonly node: BatchNode | undefined;
  readonly timeline: StepTimeline | null;
}

const reason = (code: string, message: string): WaitReason[] => [{ code, message }];

export async function waitReasons(connection: QueueConnection, facts: Facts): Promise<WaitReason[]> {
  const { backend } = connection;
  const {
    job,
    located: { stored },
  } = facts;
  const { waitingFor = [], isUndoing } = facts.timeline ?? {};
  const run = facts.timeline && (await connection.feature(Steps).parking.records.read(job.id)).value;
  const rejection = run?.state === 'parked' && run.waits?.rejection;
  const waits = rejection ? [describeRejection(rejection)] : waitingFor.slice(0, MAX_STEPS).map(describeWait);
  const own = [
    ...(isUndoing ? reason('undoing', 'It has failed or was cancelled, and has steps to undo.') : []),
    ...waits.flatMap((message) => reason('step', message)),
  ];
  if (own.length === 0) own.push(...(await ownReasons(connection, facts)));
  const isReady = own.length === 0;
  const [limits, position] = await Promise.all([
    limitReasons(connection, facts, isReady),
    isReady && stored && 'state' in stored && canBrowse(backend) ? positionOf(backend, stored) : null,
  ]);
  const unknownPosition =
    isReady && position === null
      ? reason(
          'queued',
          `It was sent to its queue, which has ${formatJobs((await backend.count(job.queue)).ready, 'ready')}. The ${backend.driver} backend cannot tell its position.`,
        )
      : [];
  return [...own, ...limits, ...workerReasons(facts, isReady), ...(position ?? unknownPosition)];
}

/** What keeps the job from being ready in its queue. */
async function ownReasons(connection: QueueConnection, { job, located, node }: Facts): Promise<WaitReason[]> {
  const { stored, status, isInOutbox } = located;
  const record = status?.value;
  if (node?.waitsFor.length) {
    const queues = node.waitsFor.map((name) => node.afterQueues?.[node.after.indexOf(name)] ?? null);
    return [
      { code: 'flow', message: `It waits for these jobs of its flow: ${node.waitsFor.join(', ')}.`, queues },
      ...(node.isSkipped
        ? reason('skipped', 'A job that it depends on has not succeeded, so it runs only after a retry.')
        : []),
    ];
  }
  if (isInOutbox)
    return reason(
      'outbox',
      `It is in the outbox ${job.runAt ? `and is due ${formatWhen(job.runAt)}` : 'until a worker relays it'}.`,
    );
  if (stored && 'state' in stored && stored.state === 'reserved')
    return reason(
      'reserved',
      `A worker has fetched it, but has not started it. If that worker has crashed, it is redelivered ${formatWhen(stored.dueAt ?? new Date())}.`,
    );
  if (!stored && record?.debounceKey) {
    const waiting = (await connection.feature(Debouncer).records.read(record.debounceKey)).value?.waiting;
    if (waiting?.template.body.id === job.id)
      return reason('debounced', `It is debounced, and is due ${formatWhen(new Date(waiting.dueAt))}.`);
  }
  if (!stored && record?.follows && record.run === undefined) return chainReasons(connection, record.follows);
  // The recorded delay of a chain's later job includes the delays before it. So it counts only for a job that cannot be looked up.
  const isOutOfSight = !stored && (!canBrowse(connection.backend) || record?.uniqueKey !== undefined);
  const recordedDueAt = (status?.record?.updatedAt ?? 0) + (record?.delaySeconds ?? 0) * 1_000;
  const runAt =
    job.runAt ?? (isOutOfSight && recordedDueAt > (status?.now ?? 0) ? new Date(recordedDueAt) : null);
  if (runAt !== null) {
    if (marksOf(stored?.header).postponedRounds > 0)
      return reason(
        'not-rebuilt',
        `A worker has postponed it, because its class is unknown or has changed, or an encryption key is missing. It is tried again ${formatWhen(runAt)}.`,
      );
    if (stored?.header?.deferrals && job.attempts === 0)
      return reason(
        'delayed',
        `It has deferred itself (${Number(stored.header.deferrals)} so far), and is due ${formatWhen(runAt)}.`,
      );
    return job.attempts > 0
      ? reason('backoff', `Attempt ${job.attempts} failed, and it is retried ${formatWhen(runAt)}.`)
      : reason('delayed', `It is delayed, and is due ${formatWhen(runAt)}.`);
  }
  if (stored || !canBrowse(connection.backend)) return [];
  const earlier = record?.uniqueKey
    ? 'the running job that has its unique key'
    : 'an earlier job of its chain';
  return reason('not-queued', `It is not in its queue. It waits for ${earlier}, or its queue was cleared.`);
}

/** For a later job of a chain that has not started, and that was not found in its queue. */
async function chainReasons(
  connection: QueueConnection,
  { id, queue, delaySeconds }: NonNullable<JobRecord['follows']>,
): Promise<WaitReason[]> {
  const earlier = summaryOfLocated(
    await locate(connection, { id, queue }),
    new Summarizer(connection, false, false),
  );
  const { driver, capabilities } = connection.backend;
  if (earlier?.state === 'succeeded') {
    if (capabilities.browse)
      return reason(
        'not-queued',
        'The earlier job of its chain has succeeded, but this one is not in its queue. That queue may have been cleared.',
      );
    const dueAt = Number(earlier.finishedAt) + delaySeconds * 1_000;
    return dueAt > Date.now()
      ? reason('delayed', `It is delayed, and is due ${formatWhen(new Date(dueAt))}.`)
      : [];
  }
  if (earlier === null) {
    const doubt = capabilities.browse
      ? 'That job has no status and is not in its queue, so it waits for its own turn or was cleared.'
      : `That job has no status, so the ${driver} backend cannot tell whether it has run.`;
    return reason('not-queued', `It runs after the job ${id} of its chain. ${doubt}`);
  }
  const { name, state } = earlier;
  const sentences = [
    `It waits for the earlier job of its chain, ${name} (${id}).`,
    state === 'failed' && 'That job has failed, so this one runs only after a retry of it.',
    delaySeconds > 0 && `It is then delayed by ${formatAge(delaySeconds)}.`,
  ];
  return [
    {
      code: 'not-queued',
      message: sentences.filter(Boolean).join(' '),
      queues: [queue],
      job: { id, name, queue },
    },
  ];
}

/** A limit that is reached now says nothing about a job that is due later, but a pause does. */
async function limitReasons(
  connection: QueueConnection,
  { job, located }: Facts,
  isReady: boolean,
): Promise<WaitReason[]> {
  const limits = connection.feature(Limits);
  // The summary's group may be redacted.
  const name = (located.stored && jobIn(located.stored)?.body.group) ?? job.group;
  const [status, interventions] = await Promise.all([
    limits.status(job.queue, 1),
    limits.interventions(job.queue),
  ]);
  let group = status.largestGroups.find((each) => each.group === name);
  try {
    if (name !== null && hasGroups(connection.backend))
      group ??= await limits.controls('explain()').groupStatus(job.queue, name);
  } catch (error) {
    if (!(error instanceof QueueNotAdministrableException)) throw error;
  }
  const facts = { limits: status.limits, interventions, labelOf: () => String(job.group) };
  const pause = queuePauseIn(interventions);
  const reasons = pause
    ? reason('paused', `The queue "${job.queue}" has been paused ${pauseAge(pause)}.`)
    : [];
  if (group && isPausedByOperator(group, status)) {
    const age = pauseAge(limitPauseIn(interventions, group.group));
    reasons.push(...reason('group-paused', `Its group "${job.group}" has been paused ${age}.`));
  }
  if (!isReady) return reasons;
  if (hasBudget(status.limits)) reasons.push(...(await budgetReasons(connection, job, name)));
  if (status.heldBy) {
    const { text } = limitCause({ reason: status.heldBy, groups: [] }, facts);
    reasons.push(...reason('limit', `The queue is held back by ${text}.`));
  }
  if (group?.heldBy && !isPausedByOperator(group, status)) {
    const { text } = limitCause({ reason: group.heldBy, groups: [group.group] }, facts);
    const message = `It is held back by ${text}. Its group has ${formatJobs(group.running, 'running')}.`;
    reasons.push(...reason('group-limit', message));
  }
  return reasons;
}

/** A running job may wait for a budget itself, and a ready one for the slots of such jobs. `group` is not redacted. */
export async function budgetReasons(connection: QueueConnection, job: JobSummary, group: string | null) {
  const { store } = connection.feature(Budgets);
  const groups = connection.hasStateStore ? [...new Set([group, null])] : [];
  const waits = await Promise.all(groups.map((each) => store.waitOf(job.queue, each).catch(ignoreOutage)));
  return waits.flatMap((wait) => {
    if (!wait || (job.state === 'running' && !wait.jobIds.includes(job.id))) return [];
    const own = job.state === 'running' ? ' This job is among them.' : '';
    return reason('budget', `${describeBudgetWait(wait, job.group)}.${own}`);
  });
}

function workerReasons({ job: { queue, name }, workers }: Facts, isReady: boolean): WaitReason[] {
  if (workers === null) return [];
  const live = workersOf(queue, workers);
  if (live.length === 0)
    return reason('no-worker', `No monitored worker is fetching from the queue "${queue}".`);
  if (name !== null && live.every(({ jobNames }) => jobNames?.includes(name) === false))
    return reason('unknown-class', `No monitored worker of its queue has the job class ${name}.`);
  const { slots, free } = slotsFor(queue, live);
  return isReady && free === 0
    ? reason('workers-busy', `Every slot for its queue is busy (${formatCount(slots)} in total).`)
    : [];
}

/** SQL lists jobs by age, so a later one with a higher rank counts too. Groups take turns, so other groups do not count. */
async function positionOf(backend: BrowsingBackend, stored: StoredJob): Promise<WaitReason[]> {
  const group = jobIn(stored)?.body.group;
  const rank = Number(stored.header?.rank);
  let [ahead, scanned, isPassed] = [0, 0, false];
  for await (const { jobs } of pagesOf(queuedSource(backend, stored.queue, 'ready'))) {
    for (const other of jobs) {
      isPassed ||= other.id === stored.id;
      const lead = Number(other.header?.rank) - rank;
      if ((lead > 0 || (lead === 0 && !isPassed)) && jobIn(other)?.body.group === group) ahead += 1;
    }
    if ((scanned += jobs.length) >= MAX_POSITION) break;
  }
  let place = group === undefined ? 'its queue' : 'its group';
  if (ahead >= MAX_POSITION)
    return reason('behind', `It is behind ${formatCount(MAX_POSITION)}+ jobs in ${place}.`);
  if (!isPassed && scanned >= MAX_POSITION)
    return reason('queued', `It is one of ${formatCount(MAX_POSITION)}+ ready jobs in its queue.`);
  if (!isPassed)
    return reason('reserved', 'It has just left the ready jobs, probably because a worker has fetched it.');
  if (scanned >= MAX_POSITION)
    place += `, unless a job after the first ${formatCount(MAX_POSITION)} has a higher priority`;
  return ahead === 0
    ? reason('next', `It is next in ${place}.`)
    : reason('behind', `It is behind ${formatJobs(ahead)} in ${place}.`);
}
