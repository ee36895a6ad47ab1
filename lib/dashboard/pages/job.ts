import {
  bullMqIdOf,
  type ExplainedJob,
  formatStartCount,
  START_OUTCOMES,
  startNotes,
  stateNameOf,
  type WaitReason,
  whyNoArgs,
} from '../../api/index.js';
import type { JobStart, StartOutcome } from '../../features/tracking/index.js';
import { formatCount, formatMs } from '../../internal/format.js';
import { truncate } from '../../queue/truncate.js';
import { button } from '../actions.js';
import {
  absoluteTime,
  badge,
  card,
  empty,
  facts,
  jobParams,
  link,
  nameOf,
  notes,
  pre,
  queueLink,
  shortIdOf,
  time,
} from '../components.js';
import { HIDDEN_ERROR, hidesErrors } from '../errors.js';
import { DELAY } from '../fields.js';
import { type Content, href, markup } from '../html.js';
import { progressBarOf } from '../job-progress.js';
import { canCancel, canDelete, canReschedule, canRetry, canRunNow } from '../possible-changes.js';
import { rerunOffer } from '../rerun.js';
import type { Site } from '../site.js';
import { type Page, Rejection, type Visit } from '../visit.js';
import { owedCard, stepsCard } from './steps.js';

const MAX_CHAIN = 50;
const MAX_VALUE_LENGTH = 2_000;

/** The state whose colour an outcome borrows. */
const OUTCOME_STATES: Partial<Record<StartOutcome, string>> = {
  'timed-out': 'failed',
  'lease-lost': 'failed',
  'not-run': 'failed',
  shutdown: 'warning',
  requeued: 'warning',
  postponed: 'warning',
};

function readJob(visit: Visit) {
  const { site, params, settings } = visit;
  const scanAll = 'scanAll' in params;
  const query = { scanAll, id: visit.required('id'), queue: params['queue'], showArgs: settings.showArgs };
  visit.isLive = !site.scansFailedJobs && !scanAll;
  return visit.read(site, ['job', query], async () => {
    const found = await site.admin.explain(query);
    // The cache must not keep megabytes of arguments.
    return {
      job: found.job && { ...found.job, args: null },
      values: found.job && valuesOf(visit, found.job),
      unknowns: found.notes,
    };
  });
}

export async function jobPage(visit: Visit): Promise<Page> {
  const { site } = visit;
  const { job: found, values, unknowns } = await readJob(visit);
  if (found === null) return (await untrackedLinkPage(visit)) ?? notFound(visit, unknowns);
  const job = await viewableOf(visit, found);
  visit.isLive ||= job.isTracked && job.state !== 'failed';
  const { id, queue, state, reasons, error, failure } = job;
  const chain = await visit.visible(site, job.chain.slice(0, MAX_CHAIN));
  // A job without a status has no page once it is gone.
  const target = {
    id,
    queue,
    ...(!job.isTracked && { back: href({ page: 'queue', connection: site.name, queue }) }),
  };
  const reschedule =
    canReschedule(job) && button(visit, site, 'reschedule-job', { id, queue }, { fields: [DELAY] });
  const rerun = await rerunOffer(visit, job);
  const stack =
    failure?.stack && markup`<details><summary>Stack trace</summary>${pre(failure.stack)}</details>`;
  return {
    title: nameOf(job),
    lead: [badge(stateNameOf(job)), markup` <code>${bullMqIdOf(job) ?? id}</code>`],
    actions: [
      canRetry(job) && button(visit, site, 'retry-job', target),
      canDelete(job) && button(visit, site, 'delete-job', target),
      rerun.isPossible && button(visit, site, 'rerun-job', target),
      canRunNow(job) && button(visit, site, 'run-job', target),
      canCancel(job) && button(visit, site, 'cancel-job', target),
    ],
    body: [
      (state === 'waiting' || reasons.length + unknowns.length > 0) &&
        card(state === 'running' && reasons[0]?.code !== 'budget' ? 'Its worker' : 'Why it waits', [
          markup`<ul class="list">${reasons.map((reason) => reasonItem(site, reason))}</ul>`,
          notes(unknowns),
          reschedule,
        ]),
      error &&
        card(state === 'failed' ? 'Error' : 'Last error', [pre(`${error.name}: ${error.message}`), stack]),
      owedCard(visit, job),
      stepsCard(visit, job),
      outputCard(job),
      card('Details', [details(site, job), rerun.note]),
      markup`<div class="columns" data-key="values">${values}</div>`,
      runCards(site, job),
      chainCard(site, job, chain),
    ],
  };
}

/** Throws unless the user may view the job. It hides what the job says about jobs that the user may not view. */
async function viewableOf(visit: Visit, job: ExplainedJob): Promise<ExplainedJob> {
  const { site } = visit;
  const { error, failure, startHistory, timeline: steps } = job;
  await visit.assertMay('view', site, job.queue);
  const reasons = await Promise.all(
    job.reasons.map(async (reason) => {
      const allowed = await Promise.all((reason.queues ?? []).map((queue) => visit.may('view', site, queue)));
      const message = reason.job
        ? 'It waits for an earlier job of its chain.'
        : 'It waits for other jobs of its flow.';
      return allowed.includes(false) ? { code: reason.code, message } : reason;
    }),
  );
  const errors = [job, ...(startHistory?.starts ?? []), ...(steps?.steps ?? [])].flatMap(
    (each) => each.error?.name ?? [],
  );
  if (errors.length === 0 || !(await hidesErrors(visit, site, job.id, errors.join())))
    return { ...job, reasons };
  const hidden = { name: 'Hidden', message: HIDDEN_ERROR };
  return {
    ...job,
    reasons,
    error: error && hidden,
    failure: failure && { ...failure, stack: null },
    startHistory: startHistory && {
      ...startHistory,
      starts: startHistory.starts.map((each) => ({ ...each, error: each.error && hidden })),
    },
    timeline: steps && {
      ...steps,
      steps: steps.steps.map((step) => (step.childId && step.error ? { ...step, error: hidden } : step)),
    },
  };
}

function reasonItem(site: Site, { message, job }: Pick<WaitReason, 'message' | 'job'>): Content {
  return markup`<li><p>${message} ${job && link(jobParams(site, job), 'Open the earlier job')}</p></li>`;
}

/** A later job of a chain without a status is stored only inside an earlier job. The link from that job's page has its id. */
async function untrackedLinkPage(visit: Visit): Promise<Page | null> {
  const { site, params } = visit;
  const { id, after } = params;
  if (after === undefined) return null;
  const { earlier, later } = await visit.read(site, ['link', after, id], async () => {
    const { job } = await site.admin.explain(after);
    return {
      earlier: job && { id: job.id, name: job.name, queue: job.queue },
      later: job?.chain.find((each) => each.id === id),
    };
  });
  if (!earlier || !later) return null;
  for (const { queue } of [earlier, later]) await visit.assertMay('view', site, queue);
  const message = `It waits for an earlier job of its chain, ${nameOf(earlier)} (${earlier.id}).`;
  return {
    title: nameOf(later),
    lead: [badge('blocked'), markup` <code>${id}</code>`],
    body: card('Why it waits', [
      markup`<ul class="list">${reasonItem(site, { message, job: earlier })}</ul>`,
      notes(['Add `track: true` to this job to see its details before its turn.']),
    ]),
  };
}

/** The notes about long queues are not shown, because they may name queues that the user may not see. */
function notFound({ params }: Visit, unknowns: readonly string[]): Page {
  const message = 'This job was not found. After it has succeeded, a job is kept only with `track: true`.';
  if (!unknowns.some((note) => note.includes('scanAll')))
    throw new Rejection(404, [message, ...unknowns].join(' '));
  return {
    title: 'Not found',
    actions: link({ ...params, scanAll: 'true' }, 'Search all jobs'),
    body: card('What happened', empty(`${message} Only a part of a long queue was searched.`)),
  };
}

function valuesOf({ site, settings }: Visit, job: ExplainedJob): Content {
  const { name, state, args, metadata, result, progress: reported } = job;
  const whyHidden =
    name === null
      ? 'The stored job cannot be decoded. It is hidden, because it may contain secrets.'
      : whyNoArgs(site.connection, job, settings.showArgs).join(' ');
  return [
    card('Arguments', args === null ? empty(whyHidden) : json(args)),
    Object.keys(metadata).length > 0 && card('Metadata', json(metadata)),
    reported !== null &&
      card('Progress', progressOf(reported === 1 && state === 'succeeded' ? 100 : reported)),
    result !== null && card('Result', json(result)),
  ];
}

function json(value: unknown): Content {
  return pre(JSON.stringify(truncate(value, MAX_VALUE_LENGTH), null, 2));
}

function progressOf(reported: ExplainedJob['progress']): Content {
  const bar = progressBarOf(reported);
  if (bar === null) return json(reported);
  return [
    markup`<p class="question"><span class="progress"><progress aria-label="Progress" value="${bar.share}"></progress> ${bar.label}</span></p>`,
    bar.rest && json(bar.rest),
  ];
}

function timeAndAge(at: Date | null): Content {
  return at && markup`${absoluteTime(at)}<div class="quiet">${time(at)}</div>`;
}

function runCards(site: Site, job: ExplainedJob): Content {
  if (!job.isTracked)
    return card(
      'Starts and log',
      empty('Add `track: true` to this job to keep its starts, log, progress and result.'),
    );
  return markup`<div class="columns" data-key="runs">${card('Starts', startList(site, job))}${card('Log', log(job))}</div>`;
}

function outputCard({ output }: ExplainedJob): Content {
  const parts = output.map(({ step, attempt, text }) => [
    (step !== null || attempt > 1) && notes([`${step === null ? 'Attempt' : `${step}, attempt`} ${attempt}`]),
    pre(text),
  ]);
  return parts.length > 0 && card('Output', parts);
}

function chainCard(site: Site, { id }: ExplainedJob, chain: ExplainedJob['chain']): Content {
  const items = chain.map(
    (later) =>
      markup`<li>${link({ ...jobParams(site, later), after: id }, nameOf(later))} <code class="quiet">…${shortIdOf(later.id)}</code></li>`,
  );
  return chain.length > 0 && card('Next in its chain', markup`<ol class="list">${items}</ol>`);
}

function workerLink(site: Site, name: string): Content {
  return link({ page: 'workers', connection: site.name, name }, name);
}

function details(site: Site, job: ExplainedJob): Content {
  const { queue, group, batchId, schedule, worker } = job;
  return facts({
    Queue: queueLink(site, queue),
    Group: group && queueLink(site, queue, group, { group }),
    Attempts: formatCount(job.attempts),
    Starts: job.startHistory && formatStartCount(job.startHistory),
    Cause:
      job.failure?.cause === 'crash-limit'
        ? 'too many deliveries without an outcome (crash-limit)'
        : job.failure?.cause,
    Pushed: timeAndAge(job.pushedAt),
    Due: timeAndAge(job.runAt),
    Started: timeAndAge(job.startedAt),
    Finished: timeAndAge(job.finishedAt),
    Worker: worker && workerLink(site, worker),
    Version: job.lastRun?.appVersion,
    'Batch or flow':
      batchId && link({ page: 'batch', connection: site.name, id: batchId }, `…${shortIdOf(batchId)}`),
    Schedule: schedule && link({ page: 'schedules', connection: site.name, name: schedule }, schedule),
  });
}

function startList(site: Site, { startHistory: history }: ExplainedJob): Content {
  if (!history || (history.starts.length === 0 && !history.mayHaveGaps))
    return empty('No start has been recorded.');
  const items = history.starts.map((start, index) => startItem(site, start, history.dropped + index + 1));
  return [items.length > 0 && markup`<ol class="timeline">${items}</ol>`, notes(startNotes(history))];
}

function startItem(site: Site, start: JobStart, number: number): Content {
  const { attempt, worker, appVersion, startedAt, finishedAt, outcome, error } = start;
  const parts = [
    worker && [' on ', workerLink(site, worker)],
    appVersion && `, version ${appVersion}`,
    finishedAt && `, took ${formatMs(Math.max(Number(finishedAt) - Number(startedAt), 0))}`,
  ];
  return markup`<li><strong>Start ${number}</strong> <span class="quiet">attempt ${attempt}</span> ${badge(OUTCOME_STATES[outcome] ?? outcome, START_OUTCOMES[outcome])}
    <div class="quiet">${absoluteTime(startedAt)}${parts}</div>
    ${error && markup`<code>${error.name}: ${error.message}</code>`}</li>`;
}

function log({ log: kept }: ExplainedJob): Content {
  if (!kept?.lines.length) return empty('Call `delivery.log(line)` in the handler to see its lines here.');
  const lines = kept.lines.map(
    ({ at, attempt, text }) =>
      markup`<span><span class="quiet">#${attempt} ${absoluteTime(at)}</span>  ${text}\n</span>`,
  );
  return [
    pre(lines),
    kept.dropped > 0 && notes([`${formatCount(kept.dropped)} earlier lines were dropped.`]),
  ];
}
