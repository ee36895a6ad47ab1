import { LIMIT_NAMES, type Queue } from '../api/index.js';
import {
  type GroupLimits,
  type GroupStatus,
  hasGroups,
  type LimitsOverride,
  type LimitStatus,
  type RateLimit,
} from '../contract/index.js';
import { Limits } from '../features/limits/index.js';
import { errorText } from '../queue/index.js';
import type { Connections } from './connections.js';
import type { NamedCounts } from './queue-counts.js';
import { formatCount, formatTable, type Terminal } from './terminal.js';

export const LARGEST_GROUPS = 5;
const NAMED_PAUSED_GROUPS = 20;

/** The status is absent for a queue that has neither limits nor groups. */
export type LimitedCounts = NamedCounts & { readonly limitStatus?: LimitStatus };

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

async function withLimits({ connection }: Queue, rows: readonly NamedCounts[]): Promise<LimitedCounts[]> {
  const result: LimitedCounts[] = [];
  for (const row of rows) {
    const status = await connection.feature(Limits).status(row.queue, LARGEST_GROUPS);
    // A limit holds nothing back while no job is ready.
    const heldBy = row.ready > 0 || status.heldBy === 'paused' ? status.heldBy : null;
    const isPlain = status.limits === null && status.groups === 0 && !status.pausedGroups?.length;
    result.push(isPlain ? row : { ...row, limitStatus: { ...status, heldBy } });
  }
  return result;
}

/** Returns a paragraph for each queue with limits or groups, to follow the table of counts. */
export function limitReport(rows: readonly LimitedCounts[]): string {
  return rows
    .map(({ queue, limitStatus }) => (limitStatus ? `\n\n${formatLimits(queue, limitStatus)}` : ''))
    .join('');
}

export function formatLimits(queue: string, status: LimitStatus): string {
  const { limits, configured, override, heldBy, groups, largestGroups, pausedGroups = [] } = status;
  const perGroup = describe(limits?.perGroup).map((limit) => `${limit} per group`);
  const lines = [`${queue}: ${[...describe(limits ?? undefined), ...perGroup].join(', ') || 'no limits'}`];
  lines.push(
    ...overrideLines(override, configured, ''),
    ...overrideLines(override?.perGroup, configured?.perGroup, ' per group'),
  );
  if (heldBy !== null) lines.push(`held back by its ${LIMIT_NAMES[heldBy]}`);
  if (groups > 0) {
    const rows = largestGroups.map((each) => [
      each.group,
      formatCount(each.waiting),
      formatCount(each.running),
      reasonOf(each),
    ]);
    const table = formatTable(
      [['group', 'waiting', 'running', 'held back by'], ...rows],
      ['waiting', 'running'],
    );
    lines.push(...table.split('\n'));
    if (groups > rows.length) lines.push(`and ${formatCount(groups - rows.length)} more`);
  }
  if (pausedGroups.length > 0) {
    const more = pausedGroups.length > NAMED_PAUSED_GROUPS ? ' and more (see --json)' : '';
    lines.push(`paused groups: ${pausedGroups.slice(0, NAMED_PAUSED_GROUPS).join(', ')}${more}`);
  }
  return lines.join('\n  ');
}

function reasonOf({ heldBy, waiting, isPausedUntilResumed }: GroupStatus): string {
  if (isPausedUntilResumed) return 'pause';
  return heldBy === null || waiting === 0 ? '' : LIMIT_NAMES[heldBy];
}

function overrideLines(
  override: LimitsOverride | null | undefined,
  configured: GroupLimits | null | undefined,
  scope: string,
): string[] {
  return (['concurrency', 'rate'] as const)
    .filter((name) => override?.[name] !== undefined)
    .map(
      (name) =>
        `override of ${name}${scope}: ${formatLimit(override?.[name])} (configured: ${formatLimit(configured?.[name])})`,
    );
}

function formatLimit(limit: RateLimit | number | null | undefined): string {
  if (typeof limit === 'number') return formatCount(limit);
  if (!limit) return 'none';
  const burst = limit.burst === undefined || 'pace' in limit ? '' : `, burst ${formatCount(limit.burst)}`;
  return `${formatCount(limit.max)} every ${limit.perSeconds} s${burst}`;
}

function describe({ concurrency, rate, ordered }: GroupLimits = {}): string[] {
  return [
    ...(concurrency === undefined
      ? []
      : [`${formatCount(concurrency)} at a time${ordered ? ' in order' : ''}`]),
    ...(rate === undefined ? [] : [`${formatCount(rate.max)} every ${rate.perSeconds} s`]),
  ];
}
