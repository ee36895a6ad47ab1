// Finds the work that is stuck outside the queues: in schedules, batches, steps, debounces and the outbox.
import { ok, problem, warning } from '../../contract/findings.js';
import type { Finding } from '../../contract/index.js';
import { Batches, type BatchStatus } from '../../features/batches/index.js';
import { DEBOUNCE, Debouncer } from '../../features/debounce/index.js';
import { pauseAge, readQueuePause } from '../../features/limits/index.js';
import { LONGEST_RELAY_PAUSE_MS, type Outbox, outboxOf } from '../../features/outbox/index.js';
import { timingProblems } from '../../features/schedules/index.js';
import { Steps, StepsAdmin } from '../../features/steps/index.js';
import {
  formatAge,
  formatCount,
  formatErrorLine,
  formatJobs,
  formatWhen,
  secondsSince,
} from '../../internal/format.js';
import { sleep } from '../../internal/time.js';
import { readEach } from '../../queue/index.js';
import { describeOwed, owingJobs } from '../inspect/index.js';
import { describeMissed, QueueSchedules, type Schedule } from '../queue-schedules.js';
import type { Queue } from '../queue.js';
import { errorEvent } from './failures/index.js';
import { aboutJobs, commandFor, linkTo, type Scope, withAction } from './finding.js';
import { eventIn, type Found } from './repeats.js';

/** How many schedules, owing jobs and batches of each state are read. */
const MAX_CHECKED = 1_000;
/** How many parked jobs of a queue are read, and how many debounced jobs. */
const MAX_WAITING = 200;
const MAX_BATCH_FINDINGS = 10;
/** A failed batch needs attention for this long. */
const FAILED_SECONDS = 86_400;
/** A running batch needs attention once none of its jobs has ended or was added for this long. */
const STALLED_SECONDS = 86_400;
/** A parked job gets a warning once it has waited for this share of the time that it had left. */
const NEAR_DEADLINE = 0.9;

const START_WORKER = 'start a worker of this version for the connection';

function checked(topic: string, message: string, count: number): Found[] {
  const extent = `${count < MAX_CHECKED ? '' : 'the first '}${formatCount(count)} checked`;
  return count === 0 ? [] : [{ ...ok(topic, `${message} (${extent})`), cause: 'checked' }];
}

export async function checkSchedules(scope: Scope): Promise<Found[]> {
  const { connection } = scope;
  const { schedules } = await new QueueSchedules({ connection } as Queue).list({ limit: MAX_CHECKED });
  const findings: Found[] = [];
  for (const schedule of schedules) {
    const problems =
      schedule.error === null && !schedule.retired ? await timingProblems(schedule.name, schedule) : [];
    findings.push(
      ...schedulePause(scope, schedule),
      ...scheduleFindings(
        scope,
        schedule,
        problems.map(({ message }) => message),
      ),
      ...scheduleFailure(scope, schedule),
    );
  }
  return findings.length > 0
    ? findings
    : checked('schedules', 'no schedule is paused, failing, blocked or overdue', schedules.length);
}

/** A retired schedule would not fire after a resume either. */
function schedulePause({ connection }: Scope, { name, queue, pause, retired }: Schedule): Found[] {
  if (pause === undefined || retired) return [];
  const message = `has been paused ${pauseAge(pause)}, and has missed ${describeMissed(pause)}`;
  const finding = {
    ...(pause.missed > 0 ? warning : ok)(`schedule ${name}`, message),
    cause: 'schedule-paused',
    queue: queue ?? undefined,
    link: linkTo(connection, 'schedules', { name }),
  };
  return [withAction(finding, connection, 'resume-schedule', { name })];
}

function scheduleFindings(scope: Scope, schedule: Schedule, warnings: readonly string[]): Found[] {
  const { connection, waitedSeconds } = scope;
  const { name, queue, error, nextRunAt, blocked } = schedule;
  const topic = `schedule ${name}`;
  const about = (cause: string, finding: Finding, id?: string | null): Found => ({
    ...finding,
    cause: `schedule-${cause}`,
    queue: queue ?? undefined,
    link: id ? linkTo(connection, 'job', { id }) : linkTo(connection, 'schedules', { name }),
  });
  if (schedule.retired) {
    const finding = about('retired', ok(topic, 'is retired, because no worker declares it any more'));
    return [withAction(finding, connection, 'remove-schedule', { name })];
  }
  if (error !== null) {
    const fix = 'fix the cause of the error, which `schedules list` shows';
    return [{ ...about('error', problem(topic, 'could not push its job.', fix)), detail: error }];
  }
  const findings: Found[] = [];
  if (nextRunAt && secondsSince(nextRunAt) > waitedSeconds) {
    const message = `was due ${formatWhen(nextRunAt)}, and no worker has fired it`;
    // The dashboard does not remove a schedule that may still be in use.
    const fix = `start a worker that declares the schedule, or run ${commandFor(connection, 'schedules remove', { name })}`;
    findings.push({
      ...about('overdue', warning(topic, message, fix)),
      coveredBy: [eventIn(queue, 'no-worker')],
    });
  }
  // A job that is only a little slower than its schedule is what `overlap` is for.
  if (blocked && secondsSince(blocked.since) >= waitedSeconds * (blocked.skipped > 2 ? 0.5 : 5)) {
    const message = `is blocked by a job that has not finished. It has skipped ${formatCount(blocked.skipped)} of its due times, the first ${formatWhen(blocked.since)}`;
    const fix = 'see why that job runs or waits, and cancel it if it hangs';
    findings.push({
      ...about('blocked', warning(topic, message, fix), blocked.jobId),
      covers: [eventIn(queue, String(blocked.jobId))],
    });
  }
  return [...findings, ...warnings.map((text) => about('timing', warning(topic, text, 'change its timing')))];
}

function scheduleFailure({ connection }: Scope, schedule: Schedule): Found[] {
  const { name, job, queue, paused, retired, recentRuns } = schedule;
  const ended = recentRuns.filter(({ state }) => state === 'failed' || state === 'succeeded');
  const [last] = ended;
  if (paused || retired || last?.state !== 'failed') return [];
  const success = ended.findIndex(({ state }) => state === 'succeeded');
  const count = success < 0 ? ended.length : success;
  const message = `is failing: its last ${count === 1 ? 'job' : formatJobs(count)} failed`;
  const error = last.error && formatErrorLine(last.error.name, last.error.message, 200);
  return [
    {
      ...(count > 1 ? problem : warning)(
        `schedule ${name}`,
        message,
        'fix the cause, and then retry the job',
      ),
      cause: 'schedule-failing',
      queue: queue ?? undefined,
      link: linkTo(connection, 'job', { id: last.id }),
      ...(error && { example: { id: last.id, error }, covers: [errorEvent(queue, error, job)] }),
    },
  ];
}

export async function checkBatches(scope: Scope): Promise<Found[]> {
  const { records } = scope.connection.feature(Batches);
  // A batch is listed as running until a worker has handled its deadline, but its status already says that it has failed.
  const running = (await records.listStatuses('running', MAX_CHECKED)).batches;
  const failed = (await records.listStatuses('failed', MAX_CHECKED)).batches;
  const findings = [
    ...running.map(
      ({ status, writtenAt }) => batchStall(scope, status, writtenAt) ?? batchFinding(scope, status, true),
    ),
    ...failed.map(({ status }) => batchFinding(scope, status, false)),
  ].filter((finding) => finding !== null);
  const unlisted = findings.splice(MAX_BATCH_FINDINGS);
  if (unlisted.length > 0) {
    const message = `include ${formatCount(unlisted.length)} more that have failed, are overdue or make no progress`;
    const level = unlisted.some((each) => each.level === 'problem') ? problem : warning;
    findings.push({
      ...level('batches', message, 'retry, cancel or remove them'),
      cause: 'batch-failed',
      link: linkTo(scope.connection, 'batches', { state: 'failed' }),
    });
  }
  return findings.length > 0
    ? findings
    : checked('batches', 'no batch has failed or is overdue', running.length);
}

function batchStall({ connection }: Scope, batch: BatchStatus, progressAt: Date): Found | null {
  const { id, name, kind, state, pending } = batch;
  if (state !== 'running' || secondsSince(progressAt) < STALLED_SECONDS) return null;
  const message = `has made no progress for ${formatAge(secondsSince(progressAt))}, and has ${formatJobs(pending)} pending`;
  const finding = warning(
    `${kind} ${name ?? id}`,
    message,
    'see what its jobs wait for. If they were lost, the batch cannot finish',
  );
  return {
    ...withAction(finding, connection, 'cancel-batch', { id }),
    cause: 'batch-stalled',
    link: linkTo(connection, 'batch', { id, state: 'pending' }),
  };
}

function batchFinding(
  { connection, waitedSeconds }: Scope,
  batch: BatchStatus,
  isListedAsRunning: boolean,
): Found | null {
  const { id, name, kind, reason, sealed, pending, failed, skipped, deadlineAt, finishedAt } = batch;
  const topic = `${kind} ${name ?? id}`;
  if (reason === 'deadline' || reason === 'never-sealed') {
    const message = `passed its deadline ${formatWhen(deadlineAt)} and ${sealed ? `has ${formatJobs(pending)} pending` : 'was never sealed'}`;
    const fix = sealed ? 'check that the queues of its jobs have workers' : 'call seal()';
    const finding =
      isListedAsRunning && secondsSince(deadlineAt) >= waitedSeconds
        ? problem(
            topic,
            `${message}, and no worker has noticed`,
            `${START_WORKER}, which pushes its callbacks`,
          )
        : withAction(warning(topic, message, fix), connection, 'cancel-batch', { id });
    return { ...finding, cause: 'batch-overdue', link: linkTo(connection, 'batch', { id }) };
  }
  if (failed === 0 || (finishedAt && secondsSince(finishedAt) > FAILED_SECONDS)) return null;
  const message = `has ${formatJobs(failed, 'failed')}${skipped > 0 ? `, and has skipped ${formatCount(skipped)} more` : ''}`;
  return {
    ...withAction(warning(topic, message, 'fix the cause first'), connection, 'retry-batch', { id }),
    cause: 'batch-failed',
    link: linkTo(connection, 'batch', { id, state: 'failed' }),
  };
}

export async function checkUndos({ connection, named }: Scope): Promise<Found[]> {
  const all = await owingJobs(new StepsAdmin(connection.feature(Steps)), named ? Infinity : MAX_CHECKED);
  const jobs = all.filter(({ queue }) => named?.includes(queue) ?? true);
  const oldest = new Map(jobs.toReversed().map((job) => [job.queue, job]));
  return [...oldest.values()].map(({ id, name, queue, undos }) => {
    const count = `${all.length < MAX_CHECKED ? '' : 'at least '}${formatJobs(jobs.filter((job) => job.queue === queue).length)}`;
    const fix =
      'fix the cause, and then retry the undos, which changes a failed job to cancelled. Or undo the step by hand, and delete the stored steps with `job forget-steps`';
    const message = `of ${count} in "${queue}" cannot be undone. ${name} has an unfinished undo of ${describeOwed(undos)}`;
    return {
      ...withAction(problem('steps', message, fix), connection, 'retry-undos', { id }),
      cause: 'undo-owed',
      queue,
      link: linkTo(connection, 'owing'),
    };
  });
}

/** Finds the parked jobs that the backend rejects or no worker wakes, and those that are about to miss their deadline. */
export async function checkSteps({ connection, named, waitedSeconds }: Scope): Promise<Found[]> {
  const steps = connection.feature(Steps);
  const findings: Found[] = [];
  const pages = await readEach(connection, named ?? (await steps.parking.queues()), async (queue) => ({
    queue,
    ...(await new StepsAdmin(steps).waiting({ queue, limit: MAX_WAITING })),
  }));
  for (const { queue, jobs, cursor } of pages) {
    const add = (cause: string, level: typeof problem, count: number, text: string, fix: string): void => {
      const message = `of ${cursor === null ? '' : 'at least '}${formatJobs(count, 'parked')} in "${queue}" ${text}`;
      if (count > 0)
        findings.push({
          ...level('steps', message, fix),
          ...aboutJobs(connection, cause, queue, 'parked'),
          coveredBy: [eventIn(queue, cause)],
        });
    };
    const rejected = jobs.filter(({ rejection }) => rejection);
    const late = jobs.filter(
      ({ waitingFor, deadline }) => secondsSince(waitingFor[0]?.until ?? deadline) > waitedSeconds,
    );
    const ending = jobs.filter(
      ({ waitingFor, since, deadline }) =>
        !waitingFor[0]?.until && Date.now() - +since > (+deadline - +since) * NEAR_DEADLINE,
    );
    add(
      'rejected',
      problem,
      rejected.length,
      `are due, but the backend rejects them: ${rejected[0]?.rejection}`,
      'fix the cause. Workers keep trying',
    );
    add('no-worker', problem, late.length, 'are due, but no worker continues them', START_WORKER);
    if (late.length === 0)
      add(
        'near-deadline',
        warning,
        ending.length,
        'will soon fail at the deadline',
        'see what they wait for',
      );
  }
  return findings;
}

export async function checkDebounces({ connection, named, waitedSeconds }: Scope): Promise<Found[]> {
  const { views } = await connection.feature(Debouncer).records.list(DEBOUNCE, MAX_WAITING);
  const queues = views.flatMap(({ value, now }) =>
    value?.waiting && now - value.waiting.dueAt > waitedSeconds * 1_000 ? value.waiting.template.queue : [],
  );
  return [...new Set(queues.filter((queue) => named?.includes(queue) ?? true))].map((queue) => ({
    ...problem(`queue ${queue}`, 'has debounced jobs that are due, but no worker pushes them', START_WORKER),
    ...aboutJobs(connection, 'no-worker', queue, 'delayed'),
    coveredBy: [eventIn(queue, 'no-worker')],
  }));
}

/** Finds an outbox that nothing relays, and jobs that its target rejected. */
export async function checkOutbox({
  connection,
  waitedSeconds,
  observeSeconds,
}: Pick<Scope, 'connection' | 'waitedSeconds' | 'observeSeconds'>): Promise<Found[]> {
  const outbox = outboxOf(connection);
  if (outbox === null) return [];
  const { name, queue, backend } = outbox;
  const findings: Found[] = [];
  const add = (finding: Finding, state = 'ready'): number =>
    findings.push({ ...finding, cause: 'outbox', link: linkTo(outbox, 'queue', { queue, state }) });
  await backend.connect();
  const { ready, failed, oldestReadySeconds, paused } = await outbox.counts();
  const backlog = `has ${formatJobs(ready, 'ready')}`;
  if (paused) {
    const message = `has been paused ${pauseAge(await readQueuePause(backend, queue))}, and ${backlog}`;
    add(withAction((ready > 0 ? warning : ok)('outbox', message), outbox, 'resume-queue', { queue }));
  } else if (oldestReadySeconds !== null && oldestReadySeconds >= waitedSeconds) {
    const late = `${backlog}, the oldest for ${formatAge(oldestReadySeconds)}`;
    if (await isRelayed(outbox, observeSeconds))
      add(
        warning(
          'outbox',
          `${late}, because its relays are failing or behind`,
          `look for outbox.failing in the logs of the workers of "${connection.name}"`,
        ),
      );
    else
      add(
        problem(
          'outbox',
          `${late}, and no worker is relaying them`,
          `start a worker that has the outbox option: node dist/worker --connection=${connection.name}`,
        ),
      );
  }
  if (failed) {
    const message = `has ${formatJobs(failed)} that "${connection.name}" rejected`;
    const finding = warning('outbox', message, 'fix the cause first');
    add(withAction(finding, outbox, 'retry-failures', { queue }), 'failed');
  }
  return findings.length > 0
    ? findings
    : [{ ...ok('outbox', `is on the connection "${name}", and ${backlog}`), cause: 'checked' }];
}

/** Relays do not register anywhere, but each try changes the first row, even if it fails. */
async function isRelayed({ backend, queue }: Outbox, observeSeconds: number): Promise<boolean> {
  const firstRow = async () => (await backend.listJobs({ queue, state: 'ready', limit: 1 })).jobs[0];
  const before = await firstRow();
  if ((await backend.count(queue)).reserved) return true;
  // If the row was tried before, its relay may be pausing.
  await sleep(observeSeconds * 1_000 + (before?.header?.serial ? LONGEST_RELAY_PAUSE_MS : 0));
  const after = await firstRow();
  return after?.id !== before?.id || after?.header?.serial !== before?.header?.serial;
}
