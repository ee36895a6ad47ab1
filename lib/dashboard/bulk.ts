import type { BulkOptions } from '../api/index.js';
import { within } from '../internal/deadline.js';
import { formatJobs } from '../internal/format.js';
import { FINAL } from './components.js';
import type { Params } from './html.js';
import { type Change, Rejection, type Visit } from './visit.js';

type Method = 'retryMatching' | 'forgetMatching';

/** Retries or deletes the failed jobs that the question counted. Its form has the time of each queue's last one. */
export function onFailures(method: Method): (visit: Visit) => Promise<Change> {
  return async (visit) => {
    const queues = visit.required('queue').split(',');
    return {
      queues,
      question: (remember) => ask(visit, method, queues, remember),
      run: (options) => run(visit, method, queues, options),
    };
  };
}

async function ask(
  { site, filter, filterParams, settings }: Visit,
  method: Method,
  queues: readonly string[],
  remember: (params: Params) => void,
): Promise<string> {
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
  }
  remember({ until: times.join(), asked: String(count) });
  const terms = Object.entries(filterParams).flatMap(([name, value]) => (value ? `${name} "${value}"` : []));
  const jobs = `${formatJobs(count, 'failed')} of ${queues.join(', ')}${terms.length > 0 ? `, with ${terms.join(' and ')}` : ''}`;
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
  const times = params['until']?.split(',');
  const sum = { done: 0, changed: 0, duplicates: 0, isComplete: true };
  const explain = (error: unknown): never => {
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
    const selection = { ...filter, queue, failedUntil: times && new Date(Number(times[index])) };
    const result = await site.admin.failed[method](selection, { signal, onProgress: report }).catch(explain);
    sum.changed += result.changed;
    sum.duplicates += result.duplicates;
    sum.isComplete &&= result.isComplete;
  }
  const skipped =
    sum.duplicates > 0 ? ` Skipped ${formatJobs(sum.duplicates)} whose unique key is in use.` : '';
  return `${method === 'retryMatching' ? 'Retried' : 'Deleted'} ${formatJobs(sum.changed)}.${skipped}${sum.isComplete ? '' : ' More may match, so do it again.'}`;
}
