import * as v from 'valibot';
import {
  type Failure,
  JOB_ID,
  type JobBody,
  NAME,
  parseArgument,
  type StepTimeline,
  UNIQUE_KEY,
  type WireValue,
} from '../../contract/index.js';
import { type BatchNode, findNode } from '../../features/batches/index.js';
import { Debouncer } from '../../features/debounce/index.js';
import { Keys } from '../../features/keys/index.js';
import type { Fleet, WorkerInfo } from '../../features/monitoring/index.js';
import { hasOutputKept, Outputs, showOutput, type ShownOutput } from '../../features/output/index.js';
import { Steps } from '../../features/steps/index.js';
import {
  type JobLog,
  type JobStart,
  type JobStartHistory,
  lastStartOf,
  readDetails,
  Tracker,
} from '../../features/tracking/index.js';
import { formatWhen } from '../../internal/format.js';
import { BOOLEAN, type EntriesOf, strictOptions } from '../../internal/options.js';
import { hideUsualNames } from '../../jobs/index.js';
import { displayed, ignoreOutage, jobIn, type QueueConnection } from '../../queue/index.js';
import { monitoredFleet } from './fleet.js';
import { fieldsOf, type JobSummary, Summarizer } from './job-summary.js';
import { locate, type Located, summaryOfLocated } from './locate.js';
import { isRetrying } from './job-filter.js';
import { lostErrors, stateNameOf } from './search.js';
import { isStalled } from './stalled.js';
import { budgetReasons, type WaitReason, waitReasons } from './wait-reasons.js';

/** Names a job by its id or by its unique key. */
export interface JobQuery {
  readonly id?: string | undefined;
  readonly key?: string | undefined;
  /** For a key it defaults to `default`. For an id it only shortens the search. */
  readonly queue?: string | undefined;
  /** See `JobFilter.showArgs`. */
  readonly showArgs?: boolean | undefined;
  /** On Redis, searches all of a very long queue for an untracked job. That takes seconds per million jobs. */
  readonly scanAll?: boolean | undefined;
}

/**
 * All that is known about a job, redacted for display. A null is not recorded for this job.
 *
 * @publicApi
 */
export interface ExplainedJob extends JobSummary {
  /** Why a job is not running, or waits for a budget, most important first. */
  readonly reasons: readonly WaitReason[];
  readonly isTracked: boolean;
  readonly startedAt: Date | null;
  /** The name of the worker that runs the job, or ran it last. */
  readonly worker: string | null;
  readonly progress: WireValue;
  readonly result: WireValue;
  readonly log: JobLog | null;
  /** The start of what it has passed to `delivery.write()`. */
  readonly output: readonly ShownOutput[];
  readonly startHistory: JobStartHistory | null;
  /** It is set while the job is among the failed jobs, from where it can be retried. */
  readonly failure: Pick<Failure, 'cause' | 'stack'> | null;
  /** It is null unless the job has durable steps. */
  readonly timeline: StepTimeline | null;
  readonly batchId: string | null;
  readonly schedule: string | null;
  /** The jobs that follow in its chain. */
  readonly chain: readonly { readonly id: string; readonly name: string; readonly queue: string }[];
}

/** The result of `QueueAdmin.explain()`. */
export interface JobExplanation {
  readonly job: ExplainedJob | null;
  /** Sentences that say what could not be checked, and why. */
  readonly notes: readonly string[];
}

const MAX_EXPLAINED_NODES = 5;

const QUERY = v.pipe(
  strictOptions({
    id: v.optional(JOB_ID),
    key: v.optional(UNIQUE_KEY),
    queue: v.optional(NAME),
    showArgs: v.optional(BOOLEAN),
    scanAll: v.optional(BOOLEAN),
  } satisfies EntriesOf<JobQuery>),
  v.check(({ id, key }) => (id === undefined) !== (key === undefined), 'needs either id or key.'),
);

/** A caller that explains several jobs passes `readFleet`, so that the workers are read once. */
export async function explain(
  connection: QueueConnection,
  given: string | JobQuery,
  readFleet = (): Promise<Fleet | null> => monitoredFleet(connection),
): Promise<JobExplanation> {
  const query = parseArgument('explain()', QUERY, typeof given === 'object' ? given : { id: given });
  const holder =
    query.key === undefined ? null : await connection.feature(Keys).find(query.queue ?? 'default', query.key);
  const id = query.id ?? holder?.id;
  if (id === undefined) return { job: null, notes: [] };
  const [located, fleet] = await Promise.all([
    locate(connection, { ...query, id, queue: holder?.queue ?? query.queue }),
    readFleet(),
  ]);
  const workers = fleet?.workers ?? null;
  const summarizer = new Summarizer(connection, query.showArgs);
  const found = summaryOfLocated(located, summarizer) ?? runningSummary(connection, id, workers);
  const mayBeBlocked =
    connection.hasStateStore && !located.stored && (found?.state ?? 'waiting') === 'waiting';
  const member = mayBeBlocked ? await findNode(connection, id) : null;
  const summary =
    found ?? (member && { ...fieldsOf(id, member.node.queue ?? 'default'), name: member.node.job });
  if (summary === null) return { job: null, notes: located.notes };
  const body = await bodyOf(connection, located);
  const hasSteps =
    connection.hasStateStore && (body?.steps ?? located.status?.value?.stepsSeconds) !== undefined;
  const timeline = hasSteps ? await connection.feature(Steps).timeline(id) : null;
  const job = {
    ...summary,
    args: summary.args ?? (body ? summarizer.ofBody(summary.queue, body, null).args : null),
    runAt: summary.runAt ?? holder?.runAt ?? null,
    ...(await recorded(connection, located, body, summarizer, timeline)),
  };
  // The status knows nothing of the attempts of a step.
  const retried = job.timeline?.waitingFor.find(({ error }) => error);
  if (retried && !job.error) Object.assign(job, { error: retried.error, attempts: retried.attempts });
  const isWaiting = job.state === 'waiting' || (job.state === 'cancelled' && timeline?.isUndoing === true);
  const reasons = isWaiting
    ? await waitReasons(connection, { job, located, workers, node: member?.node, timeline })
    : [];
  const notes =
    isWaiting && workers === null ? ['The workers were not checked, because `monitoring` is off.'] : [];
  const batchId = job.batchId ?? member?.batch.id ?? null;
  const run = job.state === 'running' && !job.worker ? runOf(id, workers, job.attempts) : undefined;
  const live = workers?.filter(({ state }) => state !== 'silent');
  const isConfirmed = job.worker
    ? live?.some(({ name, startedAt }) => name === job.worker && startedAt <= (job.startedAt ?? startedAt))
    : runOf(id, live ?? null, job.attempts);
  if (fleet && (await isStalled(connection, job, fleet)))
    reasons.push({ code: 'stalled', message: 'Its worker has stopped reporting.' });
  if (job.state === 'running')
    reasons.push(...(await budgetReasons(connection, job, body?.group ?? job.group)));
  if (job.state === 'running' && live && !isConfirmed) notes.push(doubtOf(located));
  if (isRetrying(job) && !job.isTracked) notes.push(...(await lostErrors(connection, job.queue, job.name)));
  return { job: { ...job, ...run, group: job.group, batchId, reasons }, notes };
}

/** A member of a batch or flow for display. */
export type ExplainedNode = Omit<BatchNode, 'state'> & {
  readonly state: string;
  readonly why?: string | undefined;
};

/** If only a few members are waiting, it adds their exact states and their reasons. */
export function explainNodes(
  connection: QueueConnection,
  nodes: readonly BatchNode[],
): Promise<ExplainedNode[]> {
  const areFew = nodes.filter(({ state }) => state === 'waiting').length <= MAX_EXPLAINED_NODES;
  let fleet: Promise<Fleet | null> | undefined;
  const explained = nodes.map(async (node) => {
    const { id, queue, state } = node;
    if (node.isSkipped) return { ...node, state: 'skipped' };
    const found =
      areFew && id && queue && state === 'waiting'
        ? await explain(connection, { id, queue }, () => (fleet ??= monitoredFleet(connection))).catch(
            ignoreOutage,
          )
        : null;
    return found?.job
      ? {
          ...node,
          state: stateNameOf(found.job),
          why: found.job.reasons.find(({ queues }) => !queues)?.message,
        }
      : node;
  });
  return Promise.all(explained);
}

/** The job of a crashed worker looks like a running one until its lease ends. */
function doubtOf({ stored }: Located): string {
  const time = stored && 'dueAt' in stored && stored.dueAt ? ` ${formatWhen(stored.dueAt)}` : '';
  return `No live monitored worker has reported it. Unless its lease is renewed, it is redelivered${time}.`;
}

/** The record of a killed worker may still list an attempt before `attempts`. */
function runOf(id: string, workers: readonly WorkerInfo[] | null, attempts = 0) {
  const runs = (workers ?? []).flatMap(({ name: worker, jobs }) =>
    jobs.filter((job) => job.id === id && job.attempts >= attempts).map((job) => ({ ...job, worker })),
  );
  return runs.sort((a, b) => Number(b.startedAt) - Number(a.startedAt))[0];
}

/** On a broker, only its worker knows of an untracked job. */
function runningSummary(
  { backend }: QueueConnection,
  id: string,
  workers: readonly WorkerInfo[] | null,
): JobSummary | null {
  const run = backend.capabilities.browse ? undefined : runOf(id, workers);
  return run ? { ...fieldsOf(id, run.queue), state: 'running' } : null;
}

async function recorded(
  connection: QueueConnection,
  { id, status, stored }: Located,
  body: JobBody | undefined,
  summarizer: Summarizer,
  timeline: StepTimeline | null,
): Promise<Omit<ExplainedJob, keyof JobSummary | 'reasons'>> {
  const record = status?.value;
  const details =
    status && !record?.isTemporary
      ? await readDetails(connection.feature(Tracker).records, id, status)
      : null;
  const args = body?.args ?? record?.args;
  const redact = summarizer.redactorOf(body?.class ?? record?.name ?? null, args);
  const show = (value: unknown) => displayed(hideUsualNames(value), redact);
  const failure = stored && 'failure' in stored ? stored.failure : null;
  const failedRun = stored && 'failure' in stored ? stored.run : null;
  const redactStep = (step: StepTimeline['steps'][number]): typeof step => ({
    ...step,
    value: show(step.value),
    error: step.error && { ...step.error, message: redact(step.error.message) },
  });
  const redactError = (run: JobStart): JobStart => ({
    ...run,
    error: run.error && { ...run.error, message: redact(run.error.message) },
  });
  const history = details && details.startHistory;
  const hasOutput = status && record && hasOutputKept(status);
  return {
    isTracked: details !== null,
    startedAt: details?.startedAt ?? null,
    worker: (record && details ? lastStartOf(record) : failedRun)?.worker ?? null,
    progress: show(details?.progress ?? null),
    result: show(details?.result ?? null),
    log: details && {
      ...details.log,
      lines: details.log.lines.map((line) => ({ ...line, text: redact(line.text) })),
    },
    output: hasOutput ? await showOutput(connection.feature(Outputs), id, record.name, args) : [],
    startHistory: history && { ...history, starts: history.starts.map(redactError) },
    failure: failure && { cause: failure.cause, stack: failure.stack && redact(failure.stack) },
    timeline: timeline && {
      ...timeline,
      steps: timeline.steps.map(redactStep),
      waitingFor: timeline.waitingFor.map(redactStep),
      ...(timeline.owed && { owed: timeline.owed.map(redactStep) }),
    },
    batchId: (body ?? record)?.batch?.id ?? null,
    schedule: (body ?? record)?.schedule?.name ?? null,
    chain: body?.chain.map((link) => ({ id: link.id, name: link.class, queue: link.queue })) ?? [],
  };
}

/** A job that waits between its steps, owes an undo or is debounced, is in a record of the state store. */
async function bodyOf(
  connection: QueueConnection,
  { id, stored, status }: Located,
): Promise<JobBody | undefined> {
  if (stored) return jobIn(stored)?.body;
  const { stepsSeconds, debounceKey } = status?.value ?? {};
  if (stepsSeconds !== undefined) {
    const { parking, stopped } = connection.feature(Steps);
    const job = (await parking.records.read(id)).value?.job ?? (await stopped.records.read(id)).value?.job;
    return job?.body;
  }
  const body = debounceKey
    ? (await connection.feature(Debouncer).records.read(debounceKey)).value?.waiting?.template.body
    : undefined;
  return body?.id === id ? body : undefined;
}
