import { LIMIT_NAMES, type Queue } from '../api/index.js';
import {
  type GroupLimits,
  type GroupStatus,
  hasGroups,
  type Interventions,
  isPausedByOperator,
  type LimitStatus,
  NO_INTERVENTIONS,
} from '../contract/index.js';
import { describeBudgetWait } from '../features/budgets/index.js';
import { Limits, overriddenLimits, overrideAge, pauseAge } from '../features/limits/index.js';
import { errorText, readEach } from '../queue/index.js';
import type { Connections } from './connections.js';
import type { NamedCounts } from './queue-counts.js';
import { formatCount, formatTable, type Terminal } from './terminal.js';

export const LARGEST_GROUPS = 5;
const NAMED_PAUSED_GROUPS = 20;

/** The status is absent for a queue that has neither limits nor groups. Its interventions are too, unless it is paused. */
export type LimitedCounts = NamedCounts & {
  readonly limitStatus?: LimitStatus;
  readonly interventions?: Interventions;
};

/** Returns a function that adds the limits to counts. A broker's counts are shown even if its state store fails. */
export async function openLimits(
  queue: Queue,
  connections: Connections,
  terminal: Terminal,
): Promise<(rows: readonly NamedCounts[]) => Promise<readonly LimitedCounts[]>> {
  if (hasGroups(queue.connection.backend)) return (rows) => withLimits(queue, rows);
  const note = (error: unknown): void =>
    terminal.note(`The limits are not shown. ${errorText(error).message}`);
  await connections.openStateStore(queue.connection).catch(note);
  return (rows) =>
    withLimits(queue, rows).catch((error: unknown) => {
      note(error);
      return rows;
    });
}

function withLimits({ connection }: Queue, rows: readonly NamedCounts[]): Promise<LimitedCounts[]> {
  return readEach(connection, rows, async (row) => {
    const status = await connection.feature(Limits).report(row.queue, LARGEST_GROUPS);
    // A limit holds nothing back while no job is ready.
    const heldBy = row.ready > 0 || status.heldBy === 'paused' ? status.heldBy : null;
    const isPlain = status.limits === null && status.groups === 0 && !status.pausedGroups?.length;
    const mayHaveInterventions = row.paused || !isPlain;
    return {
      ...row,
      ...(!isPlain && { limitStatus: { ...status, heldBy } }),
      ...(mayHaveInterventions && {
        interventions: await connection.feature(Limits).interventions(row.queue),
      }),
    };
  });
}

/** Returns a paragraph for each queue with limits or groups, to follow the table of counts. */
export function limitReport(rows: readonly LimitedCounts[]): string {
  return rows
    .map(({ queue, limitStatus, interventions }) =>
      limitStatus ? `\n\n${formatLimits(queue, limitStatus, interventions)}` : '',
    )
    .join('');
}

export function formatLimits(
  queue: string,
  status: LimitStatus,
  interventions: Interventions = NO_INTERVENTIONS,
): string {
  const { override, pauses } = interventions;
  const { limits, heldBy, groups, largestGroups } = status;
  const perGroup = describe(limits?.perGroup).map((limit) => `${limit} per group`);
  const lines = [`${queue}: ${[...describe(limits ?? undefined), ...perGroup].join(', ') || 'no limits'}`];
  if (override)
    lines.push(
      ...overriddenLimits(override).map((limit) => `override of ${limit}, ${overrideAge(override)}`),
    );
  for (const pause of pauses) if (pause.group === null) lines.push(`paused ${pauseAge(pause)}`);
  if (heldBy !== null) lines.push(`held back by its ${LIMIT_NAMES[heldBy]}`);
  lines.push(...(status.budgetWaits ?? []).map((wait) => describeBudgetWait(wait)));
  if (groups > 0) {
    const rows = largestGroups.map((each) => [
      each.group,
      formatCount(each.waiting),
      formatCount(each.running),
      reasonOf(each, status),
    ]);
    const table = formatTable(
      [['group', 'waiting', 'running', 'held back by'], ...rows],
      ['waiting', 'running'],
    );
    lines.push(...table.split('\n'));
    if (groups > rows.length) lines.push(`and ${formatCount(groups - rows.length)} more`);
  }
  const pausedGroups = pauses
    .filter(({ group }) => group !== null)
    .map((pause) => `${pause.group} ${pauseAge(pause)}`)
    .sort();
  if (pausedGroups.length > 0) {
    const more = pausedGroups.length > NAMED_PAUSED_GROUPS ? ' and more (see --json)' : '';
    lines.push(`paused groups: ${pausedGroups.slice(0, NAMED_PAUSED_GROUPS).join(', ')}${more}`);
  }
  return lines.join('\n  ');
}

function reasonOf(group: GroupStatus, status: LimitStatus): string {
  if (isPausedByOperator(group, status)) return 'pause';
  if (status.budgetWaits?.some((wait) => wait.group === group.group)) return 'budget';
  const { heldBy, waiting } = group;
  return heldBy === null || waiting === 0 ? '' : LIMIT_NAMES[heldBy];
}

function describe({ concurrency, rate, budget, ordered }: GroupLimits = {}): string[] {
  return [
    ...(concurrency === undefined
      ? []
      : [`${formatCount(concurrency)} at a time${ordered ? ' in order' : ''}`]),
    ...(rate === undefined ? [] : [`${formatCount(rate.max)} every ${rate.perSeconds} s`]),
    ...(budget === undefined ? [] : [`a budget of ${formatCount(budget.max)} every ${budget.perSeconds} s`]),
  ];
}
