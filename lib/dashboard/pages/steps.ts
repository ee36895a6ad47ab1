import { describeOwed, type ExplainedJob } from '../../api/index.js';
import type { StepStatus } from '../../contract/index.js';
import { formatCount, formatMs } from '../../internal/format.js';
import { button } from '../actions.js';
import {
  absoluteTime,
  badge,
  card,
  empty,
  jobLink,
  link,
  nextPage,
  notes,
  queueLink,
  siteCards,
  table,
  time,
  toneOf,
} from '../components.js';
import { SIGNAL, SIGNAL_DATA } from '../fields.js';
import { type Content, href, markup, type ResolvedContent } from '../html.js';
import type { Site } from '../site.js';
import type { Page, Visit } from '../visit.js';

const MAX_STEPS = 200;
const PAGE_SIZE = 20;

/** The timeline of a job with steps, and the form that sends it a signal. */
export function stepsCard(visit: Visit, { id, queue, state, timeline }: ExplainedJob): Content {
  if (timeline === null) return null;
  const { site } = visit;
  const { steps, waitingFor, signals, deadline, isUndoing } = timeline;
  const [awaited] = waitingFor.flatMap((step) => step.signals);
  const form = { fields: [SIGNAL, SIGNAL_DATA], values: { [SIGNAL.name]: awaited } };
  const remarks = [
    steps.length === 0 && 'No step has been stored.',
    steps.length > MAX_STEPS &&
      `${formatCount(steps.length - MAX_STEPS)} earlier steps are left out. \`job show\` lists them.`,
    signals.length > 0 &&
      `These signals have arrived, but the job has not waited for them yet: ${signals.map(({ name }) => name).join(', ')}.`,
    state === 'failed' &&
      (steps.some(({ type }) => type === 'undo')
        ? 'A retry first runs any unfinished undos, and then restarts the job from its first step.'
        : 'A retry does not repeat the steps that have succeeded.'),
  ];
  const takesSignals = (state === 'waiting' || state === 'running') && !isUndoing;
  return card(
    'Steps',
    [
      steps.length > 0 && stepChart(visit, steps.slice(-MAX_STEPS)),
      notes(remarks.filter((remark) => remark !== false)),
      takesSignals && button(visit, site, 'signal-job', { id, queue }, form),
    ],
    deadline && markup`<span class="quiet">Deadline ${absoluteTime(deadline)}</span>`,
  );
}

/** The undos that a job owes, if it has any. */
export function owedCard(visit: Visit, { id, queue, failure, timeline }: ExplainedJob): Content {
  if (!timeline?.owed) return null;
  const { site } = visit;
  const list = { page: 'owing', connection: site.name };
  const undos = table(timeline.owed.slice(0, MAX_STEPS), ({ name }) => name, [
    ['Step', ({ name }) => name],
    ['Why', ({ error }) => error && markup`<code>${error.name}: ${error.message}</code>`, 'wide'],
  ]);
  const buttons = Promise.all([
    button(visit, site, 'retry-undos', { id, queue }),
    // The job may have no page afterwards.
    !timeline.isUndoing && button(visit, site, 'forget-steps', { id, queue, back: href(list) }),
  ]);
  return card(
    'Unfinished undos',
    [
      undos,
      failure &&
        notes([
          '"Retry undos" runs only the undos. It changes the job from failed to cancelled, so the job is no longer listed as failed.',
        ]),
      buttons.then((forms) => forms.some(Boolean) && markup`<div class="fields">${forms}</div>`),
    ],
    link(list, 'All unfinished undos'),
  );
}

export function owingPage(visit: Visit): Page {
  return { title: 'Unfinished undos', body: siteCards(visit, 'Jobs', (site) => owingList(visit, site)) };
}

async function owingList(visit: Visit, site: Site): Promise<ResolvedContent> {
  const query = { limit: PAGE_SIZE, cursor: visit.params['cursor'] };
  const page = await site.cached(['owing', query], () => site.admin.steps.owing(query));
  const jobs = await visit.visible(site, page.jobs);
  if (jobs.length === 0 && page.cursor === null) return empty('No job has an unfinished undo.');
  const list = table(jobs, ({ id }) => id, [
    ['Job', (job) => jobLink(site, job)],
    ['Queue', ({ queue }) => queueLink(site, queue)],
    ['Step', ({ undos }) => describeOwed(undos), 'wide'],
    ['Since', ({ since }) => time(since)],
    ['Expires', ({ keptUntil }) => time(keptUntil)],
  ]);
  return [list, nextPage(visit, site, page.cursor)];
}

/** Draws each step as a bar on one axis, which ends with the last step, or now. */
function stepChart(visit: Visit, steps: readonly StepStatus[]): Content {
  const now = Date.now();
  const endOf = ({ state, startedAt, finishedAt }: StepStatus): number =>
    Math.max(Number(startedAt), Number(finishedAt ?? (state === 'abandoned' ? 0 : now)));
  const start = Math.min(...steps.map(({ startedAt }) => Number(startedAt)));
  const spanMs = Math.max(2, ...steps.map((step) => endOf(step) - start));
  // The last percent is room for the least width of a bar.
  const percent = (ms: number, least = 0): string => `${(least + (99 * ms) / spanMs).toFixed(1)}%`;
  const items = steps.map(
    (
      step,
    ) => markup`<li><div>${stepItem(visit, step)}</div><svg aria-hidden="true" class="${toneOf(step.state).tone}">
      <rect class="bars" x="${percent(Number(step.startedAt) - start)}" width="${percent(endOf(step) - Number(step.startedAt), 1)}" height="100%" rx="2"/></svg></li>`,
  );
  const ticks = [0.5, 1].map((share) => markup`<span>+${formatMs(spanMs * share)}</span>`);
  return markup`<ol class="steps"><li><div class="x-axis quiet">${time(new Date(start))}${ticks}</div></li>${items}</ol>`;
}

function stepItem({ site }: Visit, step: StepStatus): Content {
  const { name, type, state, attempts, startedAt, finishedAt, until, childId, value, error } = step;
  const tookMs = finishedAt && Math.max(Number(finishedAt) - Number(startedAt), 0);
  const text = error ? `${error.name}: ${error.message}` : JSON.stringify(value);
  const parts = [
    tookMs !== null && `, and took ${formatMs(tookMs)}`,
    state === 'waiting' &&
      until && [type === 'signal' ? ', and times out ' : ', and continues ', absoluteTime(until)],
    attempts > 1 && ` (${attempts} attempts)`,
    childId && [' · ', jobLink(site, { id: childId, queue: null, name: 'Child job' })],
  ];
  return markup`<strong>${name}</strong> <span class="quiet">${type}</span> ${badge(state)}
    <div class="quiet">Started ${absoluteTime(startedAt)}${parts}</div>${text && markup`<code>${text}</code>`}`;
}
