import { LIMIT_NAMES, SEARCH_STATES } from '../../api/index.js';
import {
  canPause,
  type GroupStatus,
  hasGroups,
  isClearing,
  keepsFailedJobs,
  type LimitsOverride,
  type LimitStatus,
  type RateLimit,
} from '../../contract/index.js';
import { formatAge, formatCount, formatMs } from '../../internal/format.js';
import { button } from '../actions.js';
import { chart } from '../charts.js';
import { attempt, badge, card, empty, facts, field, notes, queueLink, table, tabs } from '../components.js';
import { type Content, markup } from '../html.js';
import type { Site } from '../site.js';
import type { Page, Visit } from '../visit.js';
import { bulkButtons } from './failures.js';
import { filterForm, jobList } from './search.js';
import { waitingCard } from './steps.js';

const RANGES = { hour: 3_600, day: 86_400, week: 604_800 };
const STATES = ['ready', 'running', 'delayed', 'failed', 'succeeded', 'cancelled', 'all'];
const LARGEST_GROUPS = 10;

export async function queuePage(visit: Visit): Promise<Page> {
  const { site, params } = visit;
  const { backend } = site.connection;
  const queue = visit.required('queue');
  await visit.assertMay('view', site, queue);
  const state = STATES.find((each) => each === params['state']) ?? 'ready';
  const states = SEARCH_STATES.filter((each) => state === 'all' || each === state);
  visit.isLive = !(site.scansFailedJobs && states.includes('failed'));
  const [range = 'hour', seconds] = Object.entries(RANGES).find(([name]) => name === params['range']) ?? [];
  const status = () =>
    visit.read(site, ['limits', queue], () => site.admin.limits(queue, { groups: LARGEST_GROUPS }));
  const history = card(
    'History',
    attempt(visit, () => charts(site, queue, seconds)),
    tabs(visit, 'range', Object.keys(RANGES), range),
  );
  const controls = markup`<div class="columns" data-key="controls">${card(
    'Limits',
    attempt(visit, async () => limits(visit, queue, await status())),
  )}
    ${
      hasGroups(backend) &&
      card(
        'Groups',
        attempt(visit, async () => groups(visit, queue, await status())),
      )
    }</div>`;
  const list = attempt(visit, () => jobList(visit, site, { queues: [queue], states }));
  const { ready, reserved, delayed, parked, failed, oldestReadySeconds, paused } = await visit.read(
    site,
    ['counts', queue],
    () => site.queue.counts(queue),
  );
  const bulk =
    state === 'failed' && keepsFailedJobs(backend) && failed !== 0 && bulkButtons(visit, site, [queue]);
  const jobs = card('Jobs', [filterForm(visit), list, bulk], tabs(visit, 'state', STATES, state));
  const tiles = {
    Ready: formatCount(ready),
    Running: formatCount(reserved),
    Delayed: formatCount(delayed),
    Parked: parked !== undefined && formatCount(parked),
    Failed: formatCount(failed),
    'Oldest wait': formatAge(oldestReadySeconds),
  };
  const waiting = attempt(visit, () => waitingCard(visit, queue));
  const anchored = markup`<div id="jobs" data-key="jobs">${jobs}</div>`;
  return {
    title: queue,
    lead: [
      badge(paused ? 'paused' : 'active'),
      ` A queue of the connection ${site.name}, on ${backend.driver}`,
    ],
    actions: [
      canPause(backend) && button(visit, site, paused ? 'resume-queue' : 'pause-queue', { queue }),
      isClearing(backend) && button(visit, site, 'clear', { queue }),
    ],
    body: [facts(tiles, 'tiles'), history, controls, waiting, anchored],
  };
}

async function charts(site: Site, queue: string, seconds: number | undefined): Promise<Content> {
  const metrics = await site.metrics(queue, seconds);
  if (metrics.monitoredSince === null && metrics.total.runMs === null)
    return empty('No worker with `monitoring: true` has watched this queue, so it has no history.');
  const per = metrics.stepSeconds === 60 ? 'per minute' : `per ${metrics.stepSeconds / 60} min`;
  const times = (title: string, key: 'waitMs' | 'runMs'): Content =>
    chart(
      title,
      metrics,
      { p50: (point) => point[key]?.p50, p95: (point) => point[key]?.p95, p99: (point) => point[key]?.p99 },
      formatMs,
    );
  return markup`<div class="charts">${[
    chart(`Throughput ${per}`, metrics, { succeeded: (point) => point.succeeded }, formatCount),
    chart(
      `Failures ${per}`,
      metrics,
      { failed: (point) => point.failed, retried: (point) => point.retried },
      formatCount,
      'bad',
    ),
    chart('Depth', metrics, { 'most ready': (point) => point.depth }, formatCount),
    times('Wait', 'waitMs'),
    times('Run time', 'runMs'),
  ]}</div>`;
}

type Limit = RateLimit | number | null | undefined;

const LIMITS: readonly (readonly [
  label: string,
  field: string,
  read: (limits?: LimitsOverride | null) => Limit,
])[] = [
  ['Concurrency', 'concurrency', (each) => each?.concurrency],
  ['Rate', 'rate', (each) => each?.rate],
  ['Concurrency per group', 'groupConcurrency', (each) => each?.perGroup?.concurrency],
  ['Rate per group', 'groupRate', (each) => each?.perGroup?.rate],
];

function formatLimit(limit: Limit): string {
  return typeof limit === 'object' && limit !== null
    ? `${limit.max}/${limit.perSeconds}s`
    : String(limit ?? 'none');
}

async function limits(visit: Visit, queue: string, status: LimitStatus): Promise<Content> {
  const { site } = visit;
  const kinds = hasGroups(site.connection.backend) ? LIMITS : LIMITS.slice(0, 2);
  const values = kinds.map(([label, , read]) => [
    label,
    [
      formatLimit(read(status.limits)),
      read(status.override) !== undefined &&
        markup` <span class="quiet">(configured: ${formatLimit(read(status.configured))})</span>`,
    ],
  ]);
  const fields = kinds.map(([label, name]) =>
    field(label, name, undefined, /rate/i.test(name) ? 'such as 100/1m' : 'such as 5'),
  );
  const form = await button(visit, site, 'set-limits', { queue }, { fields });
  const help = notes([
    'An empty field stays as it is, and `none` lifts a limit. A change outlasts deploys, until you reset it.',
  ]);
  return [
    facts(Object.fromEntries(values)),
    status.heldBy && notes([`The queue has reached its ${LIMIT_NAMES[status.heldBy]}.`]),
    status.override &&
      markup`<div class="note actions">An override applies. ${button(visit, site, 'reset-limits', { queue })}</div>`,
    form && markup`<details data-key="edit"><summary>Change the limits</summary>${form}${help}</details>`,
  ];
}

async function groups(visit: Visit, queue: string, status: LimitStatus): Promise<Content> {
  const { site } = visit;
  const { largestGroups, pausedGroups = [] } = status;
  const others = [...new Set([visit.params['group'] ?? [], pausedGroups].flat())].filter(
    (name) => !largestGroups.some(({ group }) => group === name),
  );
  const counted = others
    .splice(0, LARGEST_GROUPS)
    .map((name) => site.cached(['group', queue, name], () => site.admin.group(queue, name)));
  const rows = [...largestGroups, ...(await Promise.all(counted))];
  if (rows.length === 0)
    return empty(
      'No job has a group now. With `@Job({ group })`, tenants take turns and can be paused one by one.',
    );
  const stateOf = ({ isPausedUntilResumed, heldBy, waiting }: GroupStatus): Content =>
    isPausedUntilResumed ? badge('paused') : waiting > 0 && heldBy && badge('held', LIMIT_NAMES[heldBy]);
  const list = table(rows, ({ group }) => group, [
    [
      'Group',
      (row) => [queueLink(site, queue, row.group, { group: row.group, state: 'ready' }), ' ', stateOf(row)],
    ],
    ['Waiting', ({ waiting, hasMoreWaiting }) => [formatCount(waiting), hasMoreWaiting && '+'], 'number'],
    ['Running', ({ running }) => formatCount(running), 'number'],
    [
      'Actions',
      ({ group, isPausedUntilResumed }) => [
        button(visit, site, isPausedUntilResumed ? 'resume-group' : 'pause-group', { queue, group }),
        button(visit, site, 'clear', { queue, group }),
      ],
      'controls',
    ],
  ]);
  const hasMore = status.groups > largestGroups.length || others.length > 0;
  return [
    list,
    hasMore &&
      notes([
        `${formatCount(status.groups)} groups have jobs, and ${formatCount(pausedGroups.length)} are paused. Filter the jobs by a group to see it here.`,
      ]),
  ];
}
