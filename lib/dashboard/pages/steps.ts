import { describeOwed, type ExplainedJob, whyWaiting } from '../../api/index.js';
import type { StepStatus } from '../../contract/index.js';
import { formatAge, formatCount, formatMs } from '../../internal/format.js';
import { button } from '../actions.js';
import {
  badge,
  card,
  empty,
  field,
  jobLink,
  link,
  nextPage,
  notes,
  queueLink,
  siteCards,
  table,
  time,
} from '../components.js';
import { type Content, href, markup } from '../html.js';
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
  const fields = [field('Signal', 'signal', awaited), field('Data as JSON', 'data', undefined, 'optional')];
  const remarks = [
    steps.length === 0 && 'No step has been stored.',
    steps.length > MAX_STEPS &&
      `${formatCount(steps.length - MAX_STEPS)} earlier steps are left out. \`job show\` lists them.`,
    signals.length > 0 &&
      `No wait has taken these signals yet: ${signals.map(({ name }) => name).join(', ')}.`,
    state === 'failed' &&
      (steps.some(({ type }) => type === 'undo')
        ? 'A retry first runs any owed undos, and then starts afresh.'
        : 'A retry does not repeat the steps that have succeeded.'),
  ];
  const takesSignals = (state === 'waiting' || state === 'running') && !isUndoing;
  return card(
    'Steps',
    [
      markup`<ol class="timeline">${steps.slice(-MAX_STEPS).map((step) => stepItem(visit, step))}</ol>`,
      notes(remarks.filter((remark) => remark !== false)),
      takesSignals && button(visit, site, 'signal-job', { id, queue }, { fields }),
    ],
    deadline && markup`<span class="quiet">Deadline ${time(deadline)}</span>`,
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
    'Owed undos',
    [
      undos,
      failure &&
        notes(['"Retry undos" runs no other step and cancels the job, so it leaves the failed jobs.']),
      buttons.then((forms) => forms.some(Boolean) && markup`<div class="fields">${forms}</div>`),
    ],
    link(list, 'All owed undos'),
  );
}

export function owingPage(visit: Visit): Page {
  return { title: 'Owed undos', body: siteCards(visit, 'Jobs', (site) => owingList(visit, site)) };
}

async function owingList(visit: Visit, site: Site): Promise<Content> {
  const query = { limit: PAGE_SIZE, cursor: visit.params['cursor'] };
  const page = await site.cached(['owing', query], () => site.admin.steps.owing(query));
  const jobs = await visit.visible(site, page.jobs);
  if (jobs.length === 0 && page.cursor === null) return empty('No job owes an undo.');
  const list = table(jobs, ({ id }) => id, [
    ['Job', (job) => jobLink(site, job)],
    ['Queue', ({ queue }) => queueLink(site, queue)],
    ['Step', ({ undos }) => describeOwed(undos), 'wide'],
    ['Since', ({ since }) => time(since)],
    ['Expires', ({ keptUntil }) => time(keptUntil)],
  ]);
  return [list, nextPage(visit, site, page.cursor)];
}

function stepItem({ site }: Visit, step: StepStatus): Content {
  const { name, type, state, attempts, startedAt, finishedAt, until, childId, value, error } = step;
  const tookMs = finishedAt && Math.max(Number(finishedAt) - Number(startedAt), 0);
  const text = error ? `${error.name}: ${error.message}` : JSON.stringify(value);
  const parts = [
    tookMs !== null && `, and took ${tookMs < 60_000 ? formatMs(tookMs) : formatAge(tookMs / 1_000)}`,
    state === 'waiting' &&
      until && [type === 'signal' ? ', and times out ' : ', and continues ', time(until)],
    attempts > 1 && ` (${attempts} attempts)`,
    childId && [' · ', jobLink(site, { id: childId, queue: null, name: 'Child job' })],
  ];
  return markup`<li><strong>${name}</strong> <span class="quiet">${type}</span> ${badge(state)}
    <div class="quiet">Started ${time(startedAt)}${parts}</div>${text && markup`<code>${text}</code>`}</li>`;
}

/** The jobs of a queue that wait between their steps, if it has any. */
export async function waitingCard(visit: Visit, queue: string): Promise<Content> {
  const { site, params } = visit;
  if (!site.connection.hasStateStore) return null;
  const query = { queue, limit: PAGE_SIZE, cursor: params['waiting'] };
  const { jobs, cursor } = await site.cached(['waiting', query], () => site.admin.steps.waiting(query));
  if (jobs.length === 0 && cursor === null) return null;
  const count = await site.cached(['waiting', queue], () => site.admin.steps.count(queue));
  const list = table(jobs, ({ id }) => id, [
    ['Job', (job) => jobLink(site, job)],
    ['Why', whyWaiting, 'wide'],
    ['Since', ({ since }) => time(since)],
    ['Deadline', ({ deadline }) => time(deadline)],
  ]);
  const next =
    cursor !== null && markup`<p class="note">${link({ ...params, waiting: cursor }, 'Next page →')}</p>`;
  return card(
    'Waiting between steps',
    [list, next],
    markup`<span class="quiet">${formatCount(count)}</span>`,
  );
}
