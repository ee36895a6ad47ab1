import { groupLabels, LIMIT_NAMES } from '../../api/index.js';
import {
  canPause,
  type GroupStatus,
  hasGroups,
  type Interventions,
  isClearing,
  isGroup,
  isPausedByOperator,
  keepsFailedJobs,
  type LimitsOverride,
  type LimitStatus,
  type RateLimit,
} from '../../contract/index.js';
import { describeBudgetWait } from '../../features/budgets/index.js';
import { limitPauseIn, Limits, overrideAge, pauseAge, queuePauseIn } from '../../features/limits/index.js';
import type { QueueMetrics } from '../../features/monitoring/index.js';
import { formatAge, formatCount } from '../../internal/format.js';
import { button } from '../actions.js';
import { chart, historyCard, outcomeChart } from '../charts.js';
import { attempt, badge, card, empty, facts, notes, queueLink, table } from '../components.js';
import { CONCURRENCY, type Field, GROUP_CONCURRENCY, GROUP_RATE, RATE } from '../fields.js';
import { filterForm } from '../filter-form.js';
import { type Content, markup, type ResolvedContent } from '../html.js';
import type { Page, Visit } from '../visit.js';
import { breakdownCard } from './breakdown.js';
import { bulkButtons } from './failures.js';
import { countTiles } from './queues.js';
import { jobList, stateOf, stateTabs } from './search.js';

const LARGEST_GROUPS = 10;
/** Until the user picks a list, the jobs leave room for the charts. */
const PREVIEWED_JOBS = 5;

export async function queuePage(visit: Visit): Promise<Page> {
  const { site, params } = visit;
  const { backend } = site.connection;
  const queue = visit.required('queue');
  await visit.assertMay('view', site, queue);
  const state = stateOf(visit);
  const status = () =>
    visit.read(site, ['limits', queue], () => site.admin.limits(queue, { groups: LARGEST_GROUPS }));
  const controls = controlCards(visit, queue, status);
  const isPreview = !params['state'] && !params['cursor'] && !Object.values(visit.filterParams).some(Boolean);
  // The count comes first, because a broker does not count the failed jobs that are being read.
  const counts = await visit.read(site, ['counts', queue], () => site.queue.counts(queue));
  const list = attempt(visit, () =>
    jobList(visit, site, state, { queues: [queue], ...(isPreview && { limit: PREVIEWED_JOBS }) }),
  );
  const { failed, oldestReadySeconds, paused } = counts;
  const isKnown =
    Object.values(counts).some(Boolean) || (await site.names().catch((): string[] => [])).includes(queue);
  const bulk =
    state === 'failed' &&
    keepsFailedJobs(backend) &&
    failed !== 0 &&
    !visit.filterProblem &&
    bulkButtons(visit, site, [queue]);
  const history = historyCard(visit, queue, (histories) => charts(histories, counts.ready));
  const breakdown = breakdownCard(visit, queue);
  const tabs = stateTabs(visit, state, [site], () => [queue]);
  const jobs = card('Jobs', [filterForm(visit), await list, bulk], tabs);
  const tiles = countTiles([{ queue, ...counts }], (name, text) =>
    queueLink(site, queue, text, { state: name }),
  );
  const hold = paused ? queuePause(visit, queue) : status().then(budgetBadge, () => null);
  return {
    title: queue,
    lead: isKnown
      ? [hold, ` A queue of the connection ${site.name}, on ${backend.driver}`]
      : [
          badge('warning', 'unknown'),
          ` No job, job class or monitored worker of the connection ${site.name} uses this name.`,
        ],
    actions: [
      isKnown && canPause(backend) && button(visit, site, paused ? 'resume-queue' : 'pause-queue', { queue }),
      isKnown && isClearing(backend) && button(visit, site, 'clear', { queue }),
    ],
    body: [
      facts({ ...tiles, 'Oldest wait': formatAge(oldestReadySeconds) }, 'tiles'),
      jobs,
      history,
      breakdown,
      controls,
    ],
  };
}

function controlCards(visit: Visit, queue: string, status: () => Promise<LimitStatus>): Content {
  const { site } = visit;
  return markup`<div class="columns" data-key="controls">${card(
    'Limits',
    attempt(visit, async () => limits(visit, queue, await status())),
  )}
    ${
      hasGroups(site.connection.backend) &&
      card(
        'Groups',
        attempt(visit, async () => groups(visit, queue, await status())),
        site.connection.hasStateStore && markup`<span class="quiet">Without parked jobs</span>`,
      )
    }</div>`;
}

function budgetBadge({ budgetWaits = [] }: LimitStatus): ResolvedContent {
  return budgetWaits.length > 0 && badge('held', 'waits for a budget');
}

/** Workers measure the depth only once a minute, so its line ends with the current count. */
function charts(histories: readonly QueueMetrics[], ready: number): Content {
  const percentiles = (key: 'waitMs' | 'runMs'): Parameters<typeof chart>[2] => ({
    p50: (point) => point[key]?.p50,
    p95: (point) => point[key]?.p95,
    p99: (point) => point[key]?.p99,
  });
  return histories.map((metrics) => [
    outcomeChart([metrics]),
    chart(
      'Depth',
      metrics,
      {
        'most ready': (point) =>
          point === metrics.total || point === metrics.points.at(-1)
            ? Math.max(ready, Number(point.depth))
            : point.depth,
      },
      'counts',
    ),
    chart('Wait', metrics, percentiles('waitMs'), 'times'),
    chart('Run time', metrics, percentiles('runMs'), 'times'),
  ]);
}

function interventionsOf(visit: Visit, queue: string): Promise<Interventions> {
  const { site } = visit;
  return visit.read(site, ['interventions', queue], () =>
    site.connection.feature(Limits).interventions(queue),
  );
}

async function queuePause(visit: Visit, queue: string): Promise<ResolvedContent> {
  // The card of the limits shows the error.
  const pause = await interventionsOf(visit, queue).then(queuePauseIn, () => undefined);
  return markup`${badge('paused')} ${pauseAge(pause)}.`;
}

type Limit = RateLimit | number | null | undefined;

const LIMITS: readonly (readonly [field: Field, read: (limits?: LimitsOverride | null) => Limit])[] = [
  [CONCURRENCY, (each) => each?.concurrency],
  [RATE, (each) => each?.rate],
  [GROUP_CONCURRENCY, (each) => each?.perGroup?.concurrency],
  [GROUP_RATE, (each) => each?.perGroup?.rate],
];

function formatLimit(limit: Limit): string {
  return typeof limit === 'object' && limit !== null
    ? `${limit.max}/${limit.perSeconds}s`
    : String(limit ?? 'none');
}

async function limits(visit: Visit, queue: string, status: LimitStatus): Promise<ResolvedContent> {
  const { site } = visit;
  const kinds = hasGroups(site.connection.backend) ? LIMITS : LIMITS.slice(0, 2);
  const values = kinds.map(([{ label }, read]) => [
    label,
    [
      formatLimit(read(status.limits)),
      read(status.override) !== undefined &&
        markup` <span class="quiet">(configured: ${formatLimit(read(status.configured))})</span>`,
    ],
  ]);
  const fields = kinds.map(([field]) => field);
  const form = await button(visit, site, 'set-limits', { queue }, { fields });
  const help = notes([
    'An empty field stays as it is, and `none` lifts a limit. A change outlasts deploys, until you reset it.',
  ]);
  const interventions = await interventionsOf(visit, queue);
  const pause = limitPauseIn(interventions, null);
  const { budget, perGroup } = status.limits ?? {};
  if (budget) values.push(['Budget', formatLimit(budget)]);
  if (perGroup?.budget) values.push(['Budget per group', formatLimit(perGroup.budget)]);
  const waits = (status.budgetWaits ?? []).map(async (wait) => {
    const label = wait.group && (await labelsOf(visit, queue, status.budgetWaits))(wait.group);
    return `${describeBudgetWait(wait, label)}.`;
  });
  return [
    facts(Object.fromEntries(values)),
    notes(await Promise.all(waits)),
    pause
      ? notes([`The queue has been paused ${pauseAge(pause)}.`])
      : status.heldBy && notes([`The queue has reached its ${LIMIT_NAMES[status.heldBy]}.`]),
    interventions.override &&
      markup`<div class="note actions">An override applies, ${overrideAge(interventions.override)}. ${button(visit, site, 'reset-limits', { queue })}</div>`,
    form &&
      markup`<details data-key="edit"${visit.rejectedForm?.isShown && ' open'}><summary>Change the limits</summary>${form}${help}</details>`,
  ];
}

function labelsOf(visit: Visit, queue: string, rows: readonly { readonly group: string | null }[] = []) {
  const key = ['labels', queue, rows.map(({ group }) => String(group)).sort()];
  return visit.read(visit.site, key, () => groupLabels(visit.site.connection, queue));
}

async function groups(visit: Visit, queue: string, status: LimitStatus): Promise<ResolvedContent> {
  const { site } = visit;
  const { largestGroups, pausedGroups = [] } = status;
  const others = [...new Set([visit.params['group'] ?? [], pausedGroups].flat())].filter(
    (name) => isGroup(name) && !largestGroups.some(({ group }) => group === name),
  );
  const counted = others
    .splice(0, LARGEST_GROUPS)
    .map((name) => site.cached(['group', queue, name], () => site.admin.group(queue, name)));
  const rows = [...largestGroups, ...(await Promise.all(counted))];
  if (rows.length === 0)
    return empty(
      'No job in this queue has a group now. With `@Job({ group })`, tenants take turns and can be paused one by one.',
    );
  const badgeOf = (row: GroupStatus): Content =>
    isPausedByOperator(row, status)
      ? badge('paused')
      : row.waiting > 0 && row.heldBy && badge('held', LIMIT_NAMES[row.heldBy]);
  const labelOf = await labelsOf(visit, queue, rows);
  const nameOf = (group: string): Content =>
    labelOf(group) === group ? queueLink(site, queue, group, { group, state: 'ready' }) : labelOf(group);
  const interventions = await interventionsOf(visit, queue);
  const ageOf = ({ group, heldBy }: GroupStatus): Content =>
    heldBy === 'paused' &&
    markup`<div class="quiet">Paused ${pauseAge(limitPauseIn(interventions, group))}</div>`;
  const list = table(rows, ({ group }) => labelOf(group), [
    ['Group', (row) => [nameOf(row.group), ' ', badgeOf(row), ageOf(row)]],
    ['Waiting', ({ waiting, hasMoreWaiting }) => [formatCount(waiting), hasMoreWaiting && '+'], 'number'],
    ['Running', ({ running }) => formatCount(running), 'number'],
    [
      'Actions',
      (row) => [
        button(visit, site, isPausedByOperator(row, status) ? 'resume-group' : 'pause-group', {
          queue,
          group: labelOf(row.group),
        }),
        button(visit, site, 'clear', { queue, group: labelOf(row.group) }),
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
