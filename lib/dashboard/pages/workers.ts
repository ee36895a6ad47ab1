import { describeFault, faultBehindWorkers } from '../../api/index.js';
import type { WorkerInfo } from '../../features/monitoring/index.js';
import { formatCount, formatJobs, formatMs, UNKNOWN } from '../../internal/format.js';
import { truncateText } from '../../queue/truncate.js';
import {
  badge,
  empty,
  jobLink,
  link,
  notes,
  progress,
  queueLink,
  siteCards,
  table,
  time,
} from '../components.js';
import { markup, type ResolvedContent } from '../html.js';
import type { Site } from '../site.js';
import type { Page, Visit } from '../visit.js';

const MAX_JOBS = 100;

export function workersPage(visit: Visit): Page {
  return {
    title: 'Workers',
    lead: 'Each worker reports every 5 to 10 seconds.',
    body: [
      siteCards(visit, 'Workers', (site) => workerTable(visit, site)),
      siteCards(visit, 'Running jobs', (site) => jobTable(visit, site)),
    ],
  };
}

async function read(
  visit: Visit,
  site: Site,
): Promise<{ readonly workers: WorkerInfo[]; readonly queues: ReadonlySet<string> }> {
  await visit.assertMay('view', site, null);
  // Without monitoring, `workers()` throws an error that says how to turn it on.
  const all = (await site.fleet())?.workers ?? (await site.cached('workers', () => site.admin.workers()));
  const workers = all.filter(({ name }) => name === (visit.params['name'] ?? name));
  const names = new Set(
    workers.flatMap(({ queues, jobs }) => [
      ...queues.map(({ name }) => name),
      ...jobs.map(({ queue }) => queue),
    ]),
  );
  return { workers, queues: new Set(await visit.visible(site, [...names])) };
}

async function workerTable(visit: Visit, site: Site): Promise<ResolvedContent> {
  const { workers, queues } = await read(visit, site);
  const fault =
    workers.every(({ state }) => state === 'silent') &&
    (await site.cached('fault', () => faultBehindWorkers(site.connection)));
  if (fault) return empty(`${describeFault(fault)}. Workers may be unable to report until that is fixed.`);
  if (workers.length === 0)
    return empty(
      visit.params['name']
        ? 'This worker has stopped, or is not monitored.'
        : 'No monitored worker is running. Start one with `node dist/worker`.',
    );
  const watched = (worker: WorkerInfo): string =>
    truncateText(
      worker.queues
        .map(({ name }) => name)
        .filter((name) => queues.has(name))
        .join(', '),
      200,
    );
  return table(workers, ({ id }) => id, [
    [
      'Worker',
      (worker) => [
        link({ page: 'workers', connection: site.name, name: worker.name }, worker.name),
        ' ',
        badge(worker.state),
        markup`<div class="quiet">${watched(worker)}</div>`,
      ],
    ],
    [
      'Busy slots',
      ({ busySlots, slots }) => progress('Busy slots', Math.min(busySlots, slots), slots),
      'wide',
    ],
    ['Version', ({ appVersion }) => appVersion ?? UNKNOWN],
    ['Package', ({ packageVersion }) => packageVersion],
    ['Memory', ({ memoryBytes }) => `${formatCount(Math.round(memoryBytes / 2 ** 20))} MiB`, 'number'],
    ['Loop delay', ({ eventLoopDelayMs }) => formatMs(eventLoopDelayMs), 'number'],
    ['Started', ({ startedAt }) => time(startedAt), 'number'],
    ['Reported', ({ seenAt }) => time(seenAt), 'number'],
  ]);
}

async function jobTable(visit: Visit, site: Site): Promise<ResolvedContent> {
  const { workers, queues } = await read(visit, site);
  const rows = workers.flatMap(({ name: worker, jobs, state }) =>
    jobs
      .filter(({ queue }) => queues.has(queue))
      .map((job) => ({ job, worker, state, at: job.startedAt.getTime() })),
  );
  if (rows.length === 0) return empty('No monitored worker has reported a running job.');
  const list = table(
    rows.sort((a, b) => a.at - b.at).slice(0, MAX_JOBS),
    ({ job, worker }) => job.id + worker,
    [
      ['Job', ({ job }) => jobLink(site, job)],
      ['Queue', ({ job }) => queueLink(site, job.queue)],
      ['State', ({ state }) => badge(state === 'silent' ? 'stalled' : 'running')],
      ['Worker', ({ worker }) => worker],
      ['Attempt', ({ job }) => job.attempts, 'number'],
      ['Started', ({ job }) => time(job.startedAt), 'number'],
    ],
  );
  return [
    list,
    rows.length >= MAX_JOBS && notes([`These are the ${formatJobs(MAX_JOBS)} that have run longest.`]),
  ];
}
