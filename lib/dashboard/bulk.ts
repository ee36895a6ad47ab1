import { type BulkOptions, explain, type ExplainedJob } from '../api/index.js';
import type { FailedParent } from '../contract/index.js';
import { describeFailedParent } from '../features/steps/index.js';
import { within } from '../internal/deadline.js';
import { formatJobs } from '../internal/format.js';
import { inOrderOfFailure } from '../queue/index.js';
import { FINAL, nameOf } from './components.js';
import { searchable, shownError } from './errors.js';
import type { Params } from './html.js';
import type { Site } from './site.js';
import { type Change, Rejection, type Visit } from './visit.js';

const MAX_SELECTED = 100;
const MAX_LISTED_PARENTS = 10;

/** A retry adds the failed parent of its job to `parents`. */
export type JobChange = (
  visit: Visit,
  id: string,
  place: { queue: string },
  parents: FailedParent[],
) => Promise<unknown>;
type Method = 'retryMatching' | 'forgetMatching';

/** Retries or deletes the failed jobs that the question counted. Its form has the time of each queue's last one. */
export function onFailures(method: Method): (visit: Visit) => Promise<Change> {
  return async (visit) => {
    const queues = visit.required('queue').split(',');
    const { site, settings, params } = visit;
    for (const queue of settings.authorize && (params['error'] ?? params['text'])
      ? await visit.visible(site, queues)
      : []) {
      const { groups } = await site.admin.failed.summary({ queue });
      if ((await searchable(visit, site, groups)).length < groups.length)
        throw new Rejection(
          403,
          'Some of these errors are hidden from you, so remove the text and the error from the filter.',
        );
    }
    return {
      queues,
      question: (remember) => ask(visit, method, queues, remember),
      run: (options) => run(visit, method, queues, options),
    };
  };
}

async function ask(
  visit: Visit,
  method: Method,
  queues: readonly string[],
  remember: (params: Params) => void,
): Promise<string> {
  const { site, filter, settings } = visit;
  const { signature, since: _, until: __, ...named } = visit.filterParams;
  const { failed } = site.admin;
  const times: number[] = [];
  let count = 0;
  let hasMore = false;
  for (const queue of queues) {
    // A scan takes as long as its jobs need, so a short read checks that the server responds.
    await within(settings.timeoutMs, failed.list({ queue, limit: 1 }));
    const { groups, isComplete } = await failed.summary({ ...filter, queue });
    const last = groups.reduce((time, { lastFailedAt }) => Math.max(time, Number(lastFailedAt)), -1);
    const needsCount = !isComplete && !site.scansFailedJobs;
    const until = needsCount && last < 0 ? Date.now() : last;
    count += needsCount
      ? (await failed[method]({ ...filter, queue, failedUntil: new Date(until) }, { dryRun: true })).matched
      : groups.reduce((sum, group) => sum + group.count, 0);
    hasMore ||= !isComplete && site.scansFailedJobs;
    times.push(until);
    for (const group of signature ? groups : [])
      Object.assign(named, {
        name: nameOf(group),
        error: await shownError(visit, site, group.exampleId, group.error),
      });
  }
  // An age would select other jobs by the time of the answer.
  const range = { since: filter.since?.toISOString(), until: filter.until?.toISOString() };
  remember({ ...range, failedUntil: times.join(), asked: String(count) });
  const period = Object.entries(range).flatMap(([end, time]) => (time ? `, ${end} ${time}` : []));
  const terms = Object.entries(named).flatMap(([name, value]) => (value ? `the ${name} "${value}"` : []));
  const jobs = `${formatJobs(count, 'failed')} of ${queues.join(', ')}${period.join('')}${terms.length > 0 ? `, with ${terms.join(' and ')}` : ''}`;
  const rest = hasMore
    ? ' Only the oldest failed jobs can be read at once, so more may match afterwards.'
    : '';
  return method === 'retryMatching' ? `Retry ${jobs}?${rest}` : `Delete ${jobs}?${rest} ${FINAL}`;
}

async function run(
  visit: Visit,
  method: Method,
  queues: readonly string[],
  { signal, onProgress }: BulkOptions,
): Promise<string> {
  const { site, filter, params } = visit;
  const times = params['failedUntil']?.split(',');
  const sum = { done: 0, changed: 0, duplicates: 0, isComplete: true };
  const parents: FailedParent[] = [];
  const reject = (error: unknown): never => {
    const { status, message } = visit.rejectionOf(error);
    throw new Rejection(
      status,
      sum.done > 0
        ? `${message} At least ${formatJobs(sum.done)} had been handled. Do it again for the rest.`
        : message,
    );
  };
  for (const [index, queue] of queues.entries()) {
    const before = sum.done;
    const report = (done: number, total: number): void => {
      sum.done = before + done;
      onProgress?.(sum.done, Math.max(before + total, Number(params['asked']) || 0));
    };
    const selection = { ...filter, queue, ...(times && { failedUntil: new Date(Number(times[index])) }) };
    const result = await site.admin.failed[method](selection, { signal, onProgress: report }).catch(reject);
    sum.changed += result.changed;
    sum.duplicates += result.duplicates;
    sum.isComplete &&= result.isComplete;
    for (const parent of result.parents ?? []) parents.push(parent);
  }
  const skipped =
    sum.duplicates > 0 ? ` Skipped ${formatJobs(sum.duplicates)} whose unique key is in use.` : '';
  return `${method === 'retryMatching' ? 'Retried' : 'Deleted'} ${formatJobs(sum.changed)}.${skipped}${sum.isComplete ? '' : ' More may match, so do it again.'}${await adviceOn(visit, parents)}`;
}

/** Continues a message with the parents that still need a retry. It names only those whose queues the user may view. */
export async function adviceOn(visit: Visit, named: readonly FailedParent[]): Promise<string> {
  if (named.length === 0) return '';
  const parents = await visit.site.admin.failed.stillFailed(named);
  const listed = (await visit.visible(visit.site, parents)).slice(0, MAX_LISTED_PARENTS);
  const others = parents.length - listed.length;
  const rest = `${formatJobs(others, listed.length > 0 ? 'more parent' : 'parent')} must be retried too.`;
  return ['', ...listed.map(describeFailedParent), ...(others > 0 ? [rest] : [])].join(' ');
}

/** The checkboxes of a list have the names `job:<id>`, and their values are the queues. */
export function selectedIn({ params }: Visit): { readonly id: string; readonly queue: string | undefined }[] {
  return Object.entries(params).flatMap(([name, queue]) =>
    name.startsWith('job:') ? { id: name.slice(4), queue } : [],
  );
}

async function explainAll(site: Site, selected: ReturnType<typeof selectedIn>): Promise<ExplainedJob[]> {
  const jobs: ExplainedJob[] = [];
  // Two scans of a broker's queue would hide jobs from each other.
  for (const query of selected) {
    const { job } = await explain(site.connection, { ...query, scanAll: true }, () => site.fleet(false));
    if (job !== null) jobs.push(job);
  }
  if (jobs.length === 0) throw new Rejection(404, 'These jobs no longer exist.');
  return jobs;
}

/** A change that can be made to the selected rows of a list. */
export interface SelectionChange {
  readonly verb: string;
  /** The adjective for the jobs that it fits. */
  readonly kind: string;
  fits(job: ExplainedJob): boolean;
  readonly change: JobChange;
  readonly isFinal?: true;
}

/** Changes the selected jobs that the question has counted. It skips one that is gone, or whose state does not allow the change. */
export function onSelected({
  verb,
  kind,
  fits,
  change,
  isFinal,
}: SelectionChange): (visit: Visit) => Promise<Change> {
  return async (visit) => {
    const { site } = visit;
    const selected = selectedIn(visit);
    if (selected.length === 0 || selected.length > MAX_SELECTED)
      throw new Rejection(400, `Select from 1 to ${MAX_SELECTED} jobs.`);
    const found = await explainAll(site, selected);
    const jobs = found.filter(fits);
    const others = selected.filter(({ id }) => !jobs.some((job) => job.id === id));
    const assertAny = (): void => {
      if (jobs.length === 0)
        throw new Rejection(
          409,
          'Nothing can be changed, because the state of these jobs does not allow it.',
        );
    };
    const caveats = [
      others.length > 0 &&
        `This leaves out ${formatJobs(others.length, 'selected')} whose state does not allow it.`,
      isFinal &&
        jobs.some(({ chain, batchId }) => chain.length > 0 || batchId) &&
        'This also affects the rest of their chains, batches or flows.',
      verb === 'Delete' &&
        jobs.some(({ timeline }) => timeline?.owed) &&
        'Some have unfinished undos, which will then never run.',
      isFinal && FINAL,
    ];
    return {
      // If no job fits, the user learns even that only with the permission.
      queues: [...new Set((jobs.length > 0 ? jobs : found).map(({ queue }) => queue))],
      caveat: caveats.filter(Boolean).join(' '),
      async question(remember) {
        assertAny();
        remember(Object.fromEntries(others.map(({ id }) => [`job:${id}`, undefined])));
        return `${verb} ${formatJobs(jobs.length, kind)}: ${[...new Set(jobs.map(nameOf))].join(', ')}?`;
      },
      async run() {
        assertAny();
        let changed = 0;
        const parents: FailedParent[] = [];
        const sorted = verb === 'Retry' ? await inOrderOfFailure(site.connection.backend, jobs) : jobs;
        for (const { id, queue } of sorted) {
          const result = await change(visit, id, { queue }, parents);
          if (result === true || result === 'retried') changed += 1;
        }
        const rest =
          changed < selected.length
            ? ' The others are gone, in another state, or blocked by their unique key.'
            : '';
        return `Changed ${changed} of ${formatJobs(selected.length)}.${rest}${await adviceOn(visit, parents)}`;
      },
    };
  };
}
