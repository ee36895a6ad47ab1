import { endsWithin, within } from '../internal/deadline.js';
import { printable } from '../internal/describe.js';
import { formatJobs } from '../internal/format.js';
import { randomText } from '../internal/random.js';
import { type Action, actionOf, assertAllowed, isDestructive, prepareChange } from './actions.js';
import { selectedIn } from './bulk.js';
import { badge, card, empty, link, notes, progress } from './components.js';
import { href, markup, type Params, paramsOf } from './html.js';
import { addsWork, claimForm, SentForms } from './sent-forms.js';
import type { Site } from './site.js';
import { type Change, type DashboardLogger, type Page, Rejection, type Visit } from './visit.js';

/** A change that takes longer continues in the background, and gets a page with its progress. */
const QUICK_MS = 1_500;
const STOP_WAIT_MS = 5_000;
const MAX_TASKS = 200;
/** A busy queue could never be cleared if it had to stay as the question found it. */
const ALLOWED_GROWTH = 1.1;

/** Filters are left out of the log, because they may hold payload values. */
const LOGGED = [
  'id',
  'schedule',
  'group',
  'signature',
  'delay',
  'signal',
  'concurrency',
  'rate',
  'groupConcurrency',
  'groupRate',
];

interface Task {
  readonly id: string;
  readonly site: Site;
  readonly change: Change;
  done: number;
  total: number;
  result?: string | Rejection;
  running?: Promise<void>;
  /** A page has shown the result. */
  isConfirmed?: boolean;
}

/** The page from which a change was started. It is rebuilt from its query, so it cannot lead to another site. */
export function backOf({ params }: Visit): Params {
  return paramsOf(new URLSearchParams(params['back']));
}

async function remainingOf({ settings }: Visit, change: Change): Promise<number | undefined> {
  return change.remaining && within(settings.timeoutMs, change.remaining());
}

export async function confirmPage(visit: Visit): Promise<Page> {
  const action = actionOf(visit);
  const change = await prepareChange(visit, action);
  if (!action.asks) throw new Rejection(404, 'There is no such page.');
  visit.isLive = false;
  const form = { ...visit.params, once: visit.once, asked: (await remainingOf(visit, change))?.toString() };
  const question = await change.question?.((params) => Object.assign(form, params));
  const body = markup`<p class="question">${question}</p>${change.caveat && notes([change.caveat])}
    <form class="fields" method="post" action="${href(form)}">
      <button class="primary ${isDestructive(action) && 'danger'}">${action.label}</button>
      <a class="button" href="${href(backOf(visit))}">Go back</a></form>`;
  return {
    title: 'Are you sure?',
    lead: visit.sites.length > 1 && `This changes the connection ${visit.site.name}.`,
    body: card(action.label, body),
  };
}

/** Throws if the task was rejected. */
function pageAfter(visit: Visit, task: Task): Params {
  const { id } = task;
  if (task.result instanceof Rejection) throw task.result;
  if (task.result === undefined) return { page: 'progress', id, back: visit.params['back'] };
  return { ...(task.change.next?.() ?? backOf(visit)), done: id };
}

/** Runs and logs the changes of one process. */
export class Changes {
  readonly #tasks = new Map<string, Task>();
  readonly #forms = new SentForms<Task>();
  readonly #closed = new AbortController();

  constructor(private readonly logger: DashboardLogger) {}

  /** Returns the page to show next. */
  async start(visit: Visit, address: string | undefined): Promise<Params> {
    const action = actionOf(visit);
    const task = await this.#forms.startOnce(visit, action, () => this.#startTask(visit, action, address));
    // The task may be that of an earlier request.
    await assertAllowed(visit, action, task.change);
    // The browser drops the page that followed such a request.
    task.isConfirmed = false;
    return pageAfter(visit, task);
  }

  /** Waits a moment for the end of the task. */
  async #startTask(visit: Visit, action: Action, address: string | undefined): Promise<Task> {
    const { site, params, settings } = visit;
    const change = await prepareChange(visit, action);
    const id = randomText(12, 'base64url');
    const task: Task = { id, site, change, done: 0, total: (await remainingOf(visit, change)) ?? 0 };
    if (task.total > Number(params['asked']) * ALLOWED_GROWTH)
      throw new Rejection(
        409,
        `Nothing was changed, because this now affects ${formatJobs(task.total)}, more than you confirmed. Go back and try again.`,
      );
    await claimForm(visit, action);
    const fields = Object.fromEntries(LOGGED.map((name) => [name, params[name]]));
    const entry = {
      user: settings.userOf?.(visit.request),
      address,
      connection: site.name,
      queues: change.queues,
      ...fields,
      ...(selectedIn(visit).length > 0 && { jobs: selectedIn(visit) }),
    };
    const log = (text: string): void =>
      this.logger.log(printable(`${params['do']} ${JSON.stringify(entry)}: ${text}`));
    const run = async (): Promise<void> => {
      const onProgress = (done: number, total: number): unknown => Object.assign(task, { done, total });
      try {
        task.result = await change.run({ onProgress, signal: this.#closed.signal });
      } catch (error) {
        task.result = visit.rejectionOf(error);
      }
      site.forget();
      log(String(task.result));
    };
    for (const [old, { result }] of this.#tasks)
      if (this.#tasks.size >= MAX_TASKS && result) this.#tasks.delete(old);
    this.#tasks.set(task.id, task);
    task.running = run();
    if (!(await endsWithin(QUICK_MS, task.running))) log('It continues in the background.');
    // A reload after an outage must try again, unless the failed call may have added work.
    if (task.result instanceof Rejection && !addsWork(action)) throw task.result;
    return task;
  }

  /** Returns what a change did, but only once. After a reload, that may no longer be true. */
  takeConfirmation(id: string | undefined): string | undefined {
    const task = this.#tasks.get(id ?? '');
    if (typeof task?.result !== 'string' || task.isConfirmed) return undefined;
    task.isConfirmed = true;
    return task.result;
  }

  async progressPage(visit: Visit): Promise<Page> {
    const id = visit.required('id');
    const task = this.#tasks.get(id);
    const actions = link(backOf(visit), 'Go back');
    if (task === undefined)
      return {
        title: 'Progress',
        actions,
        body: card(
          'Unknown',
          empty('Another process runs this change, or this one has restarted. Go back to see the counts.'),
        ),
      };
    const { site, change, result, total } = task;
    if (result instanceof Rejection) throw result;
    if (result !== undefined)
      return {
        title: 'Progress',
        actions: change.next ? link(change.next(), 'Continue') : actions,
        body: card(
          'Finished',
          markup`<p class="question" role="status">${badge('ok', 'done')} ${result}</p>`,
        ),
      };
    const done = change.remaining
      ? Math.max(0, total - (await site.cached(['task', id], change.remaining)))
      : task.done;
    const bar = total === 0 ? 'Waiting for the server…' : progress('Jobs', done, total);
    return {
      title: 'Progress',
      lead: 'The change continues if you leave this page.',
      actions,
      body: card('Running', markup`<p class="question">${bar}</p>`),
    };
  }

  async close(): Promise<void> {
    this.#closed.abort();
    await endsWithin(STOP_WAIT_MS, Promise.all([...this.#tasks.values()].map(({ running }) => running)));
  }
}
