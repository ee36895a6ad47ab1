import { describeOwed, type QueueFinding, whyFailing, whyWaiting } from '../../api/index.js';
import type { MetricsPoint, QueueMetrics } from '../../features/monitoring/index.js';
import { outboxOf } from '../../features/outbox/index.js';
import { formatAge, formatCount, formatJobs, secondsSince, UNKNOWN } from '../../internal/format.js';
import { sparkline } from '../charts.js';
import {
  attempt,
  badge,
  card,
  type Column,
  empty,
  jobLink,
  link,
  queueLink,
  siteCards,
  table,
} from '../components.js';
import { type Content, markup } from '../html.js';
import type { QueueRow, Site } from '../site.js';
import type { Page, Visit } from '../visit.js';

const LATE_SECONDS = 60;
const RECENT_MINUTES = 10;
const MAX_SCHEDULES = 1_000;
const SHOWN_CONCERNS = 8;
const LEVELS = ['unavailable', 'problem', 'warning', 'checking'] as const;

interface Concern {
  readonly level: (typeof LEVELS)[number];
  readonly text: Content;
}

const ADVICE: Readonly<Record<QueueFinding['cause'], string>> = {
  paused: '',
  'no-worker': 'Start a worker for it.',
  limit: 'More workers would not help.',
  'workers-busy': 'Add workers, or raise their concurrency.',
  'slow-fetch': 'Check the load of the server and of the workers.',
};

export function overviewPage(visit: Visit): Page {
  const body = [
    card(
      'Needs attention',
      attempt(visit, () => attention(visit)),
    ),
    siteCards(visit, 'Queues', (site) => queues(visit, site)),
    visit.selectedSites.map((site) => outboxCard(visit, site)),
  ];
  return { title: 'Overview', body };
}

async function attention(visit: Visit): Promise<Content> {
  const ofSite = async (site: Site): Promise<Concern[]> => {
    const results = await Promise.allSettled(
      [stuckQueues, owedUndos, rejectedJobs, risingFailures, failingSchedules, stuckOutbox].map((check) =>
        check(visit, site),
      ),
    );
    const concerns = results.flatMap((result) => (result.status === 'fulfilled' ? result.value : []));
    // A feature that is off is no concern.
    const outage = results
      .flatMap((result) => (result.status === 'rejected' ? visit.rejectionOf(result.reason) : []))
      .find(({ status }) => status >= 500);
    return outage
      ? [
          { level: 'unavailable', text: `The connection ${site.name} cannot be checked. ${outage.message}` },
          ...concerns,
        ]
      : concerns;
  };
  const items = (await Promise.all(visit.selectedSites.map(ofSite)))
    .flat()
    .sort((a, b) => LEVELS.indexOf(a.level) - LEVELS.indexOf(b.level))
    .map(({ level, text }) => markup`<li>${badge(level)}<span>${text}</span></li>`);
  const more = items.splice(SHOWN_CONCERNS);
  return [
    markup`<ul class="list">${items.length > 0 ? items : markup`<li>${badge('ok')}<span>Nothing needs attention.</span></li>`}</ul>`,
    more.length > 0 &&
      markup`<details><summary>${more.length} more</summary><ul class="list">${more}</ul></details>`,
  ];
}

async function stuckQueues(visit: Visit, site: Site): Promise<Concern[]> {
  const [findings] = await Promise.all([site.findings(), site.rows()]);
  if (findings === null)
    return [{ level: 'checking', text: `Watching whether the jobs of the connection ${site.name} move…` }];
  return (await visit.visible(site, findings)).flatMap(({ level, queue, message, cause }) =>
    level === 'ok'
      ? []
      : { level, text: markup`The queue ${queueLink(site, queue)} ${message}. ${ADVICE[cause]}` },
  );
}

async function owedUndos(visit: Visit, site: Site): Promise<Concern[]> {
  const { queues: owing, isComplete } = await site.owingQueues();
  return (await visit.visible(site, owing)).map(({ queue, count, oldest }) => {
    const jobs = link({ page: 'owing', connection: site.name }, `${formatJobs(count)} with a stuck undo`);
    return {
      level: 'problem',
      text: markup`The queue ${queueLink(site, queue)} has ${!isComplete && 'at least '}${jobs}. ${jobLink(site, oldest)} owes the undo of ${describeOwed(oldest.undos)}.`,
    };
  });
}

async function rejectedJobs(visit: Visit, site: Site): Promise<Concern[]> {
  return (await visit.visible(site, await site.rejectedJobs())).map((job) => ({
    level: 'problem',
    text: markup`In ${queueLink(site, job.queue)}, ${jobLink(site, job)} cannot continue. ${whyWaiting(job)}`,
  }));
}

function lastHour(site: Site): Promise<QueueMetrics[]> {
  return site.cached('last hour', async () => {
    const all: QueueMetrics[] = [];
    // The reads of one moment share a request, whose reply must stay small.
    for (const names = [...(await site.names())]; names.length > 0;)
      all.push(...(await Promise.all(names.splice(0, 20).map((queue) => site.metrics(queue)))));
    return all;
  });
}

async function risingFailures(visit: Visit, site: Site): Promise<Concern[]> {
  const rateOf = (points: readonly MetricsPoint[]) => {
    const failures = points.reduce((sum, { failed, retried }) => sum + failed + retried, 0);
    const attempts = points.reduce((sum, { succeeded }) => sum + succeeded, failures);
    return { failures, attempts, percent: Math.round((100 * failures) / (attempts || 1)) };
  };
  return (await visit.visible(site, await lastHour(site))).flatMap(({ queue, points }) => {
    const [before, now] = [rateOf(points.slice(0, -RECENT_MINUTES)), rateOf(points.slice(-RECENT_MINUTES))];
    // When most attempts fail, that stays a concern although it no longer rises.
    if (now.failures < 5 || now.percent < Math.min(50, Math.max(5, 2 * before.percent))) return [];
    const failures = link(
      { page: 'failures', connection: site.name, queue },
      `${now.percent} % of attempts failed`,
    );
    const earlier = before.attempts > 0 && `, against ${before.percent} % before`;
    return {
      level: 'warning',
      text: markup`In ${queueLink(site, queue)}, ${failures} in the last ${RECENT_MINUTES} minutes${earlier}.`,
    };
  });
}

async function failingSchedules(visit: Visit, site: Site): Promise<Concern[]> {
  const { schedules } = await site.cached('all schedules', () =>
    site.admin.schedules.list({ limit: MAX_SCHEDULES }),
  );
  return (await visit.visible(site, schedules)).flatMap((schedule) => {
    const { name, error, nextRunAt } = schedule;
    const lateSeconds = nextRunAt ? secondsSince(nextRunAt) : 0;
    const late =
      lateSeconds > LATE_SECONDS && `was due ${formatAge(lateSeconds)} ago, and no worker has fired it`;
    const message = error === null ? (whyFailing(schedule)?.message ?? late) : 'could not push its job';
    const named = link({ page: 'schedules', connection: site.name, name }, name);
    return message ? { level: 'problem', text: markup`The schedule ${named} ${message}.` } : [];
  });
}

async function readOutbox(visit: Visit, site: Site) {
  const outbox = outboxOf(site.connection);
  if (outbox === null || !(await visit.may('view', site, null))) return null;
  const home = visit.sites.find(({ name }) => name === outbox.name);
  const isShown = home && (await visit.may('view', home, outbox.queue));
  const text = `outbox of ${site.name}`;
  return {
    ...(await site.cached('outbox', () => outbox.counts())),
    link: (state: string): Content => (isShown ? queueLink(home, outbox.queue, text, { state }) : text),
  };
}

/** No queue counts these jobs, and their number matters most while the broker is down. */
function outboxCard(visit: Visit, site: Site): Content {
  const describe = async (): Promise<Content> => {
    const outbox = await readOutbox(visit, site);
    return (
      outbox &&
      markup`<p class="note">The ${outbox.link('all')} has ${formatJobs(outbox.ready)} to relay now, and ${formatCount(outbox.delayed)} for later.</p>`
    );
  };
  return (
    outboxOf(site.connection) &&
    visit
      .may('view', site, null)
      .then((may) => may && card(`Outbox of ${site.name}`, attempt(visit, describe)))
  );
}

async function stuckOutbox(visit: Visit, site: Site): Promise<Concern[]> {
  const outbox = await readOutbox(visit, site);
  if (outbox === null) return [];
  const { ready, failed, oldestReadySeconds } = outbox;
  const concern = (state: string, text: string): Concern => ({
    level: 'problem',
    text: markup`The ${outbox.link(state)} ${text}`,
  });
  const stuck = `has ${formatJobs(ready)} waiting, the oldest for ${formatAge(oldestReadySeconds)}. Check its workers and its server.`;
  return [
    ...((oldestReadySeconds ?? 0) >= LATE_SECONDS ? [concern('ready', stuck)] : []),
    ...(failed ? [concern('failed', `has ${formatJobs(failed)} that the server rejected.`)] : []),
  ];
}

async function queues(visit: Visit, site: Site): Promise<Content> {
  const history = new Map<string, QueueMetrics>();
  const readHistory = async (): Promise<undefined> => {
    for (const metrics of await lastHour(site)) history.set(metrics.queue, metrics);
  };
  const [all, whyNoHistory] = await Promise.all([site.rows(), attempt(visit, readHistory)]);
  const rows = await visit.visible(site, all);
  if (rows.length === 0) return empty('There are no queues yet. One appears with its first `queue.push()`.');
  const count = (queue: string, state: string | undefined, value: number | null): Content =>
    value
      ? queueLink(site, queue, formatCount(value), { state })
      : markup`<span class="quiet">${formatCount(value)}</span>`;
  const trend = (metrics: QueueMetrics | undefined): Content => (metrics ? sparkline(metrics) : UNKNOWN);
  const parkedColumn: Column<QueueRow> = [
    'Parked',
    ({ queue, parked = 0 }) => count(queue, undefined, parked),
    'number',
  ];
  const list = table(rows, ({ queue }) => queue, [
    ['Queue', ({ queue, paused }) => [queueLink(site, queue), ' ', paused && badge('paused')]],
    ['Ready', ({ queue, ready }) => count(queue, 'ready', ready), 'number'],
    ['Running', ({ queue, reserved }) => count(queue, 'running', reserved), 'number'],
    ['Delayed', ({ queue, delayed }) => count(queue, 'delayed', delayed), 'number'],
    ...(rows.some(({ parked }) => parked) ? [parkedColumn] : []),
    ['Failed', ({ queue, failed }) => count(queue, 'failed', failed), 'number'],
    ['Oldest wait', ({ oldestReadySeconds }) => formatAge(oldestReadySeconds), 'number'],
    ['Last hour', ({ queue }) => trend(history.get(queue)), 'number'],
  ]);
  return [list, whyNoHistory];
}
