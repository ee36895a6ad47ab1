// What the operator's tools know about the rows that wait in an inbox.
import {
  type Finding,
  FROM_ENVIRONMENT,
  GIVEN_FEATURES,
  type InboxCounts,
  type InboxTable,
  inboxTableOf,
  isName,
  type QueueBackend,
  SchemaOutdatedException,
} from '../../contract/index.js';
import { formatAge, formatCount } from '../../internal/format.js';
import { isForbidden, type QueueConnection } from '../../queue/index.js';
import { outboxOf } from '../outbox/index.js';

type RowCounts = Omit<InboxCounts, 'queue' | 'oldestSeconds'> & { readonly oldestSeconds: number | null };

export interface InboxStatus extends RowCounts {
  /** The name of the connection that has the table. */
  readonly connection: string;
  readonly option: 'on' | 'off' | 'unknown';
  /** The oldest first. Null stands for no queue and for invalid names, which may be misplaced arguments. */
  readonly queues: readonly InboxCounts[];
}

const withoutOption = new WeakMap<InboxTable, 'off' | 'unknown'>();

/** For the CLI, which may lack a variable that the application has. */
export function countInboxWithoutOption(backend: QueueBackend): void {
  const table = inboxTableOf(backend);
  const isKnown = !FROM_ENVIRONMENT.has(backend) || 'inbox' in (GIVEN_FEATURES.get(backend) ?? {});
  if (table !== null) withoutOption.set(table, isKnown ? 'off' : 'unknown');
}

/**
 * Counts the rows that have one of the named queues, or no queue. Without the option `inbox`, it returns null, unless the CLI
 * finds rows.
 */
export async function countInbox(
  connection: QueueConnection,
  named?: readonly string[],
): Promise<InboxStatus | null> {
  const found = visibleInboxOf(connection);
  if (found === null) return null;
  const { name, table, option } = found;
  const all = await table.count().catch((error: unknown) => {
    if (option === 'on' || !isNotSetUp(error)) throw error;
    return [];
  });
  const queues = all.filter(({ queue }) => isName(queue) && (named?.includes(queue) ?? true));
  const unnamed = all.filter(({ queue }) => !isName(queue));
  if (unnamed.length > 0) queues.push({ queue: null, ...sumOfRows(unnamed) });
  if (option !== 'on' && queues.length === 0) return null;
  queues.sort((a, b) => b.oldestSeconds - a.oldestSeconds);
  return {
    connection: name,
    option,
    ...sumOfRows(queues),
    oldestSeconds: queues[0]?.oldestSeconds ?? null,
    queues,
  };
}

/** See `InboxTable.checkRowSecurity()`. It does not depend on the count, from which the policies may hide every row. */
export async function checkInboxSecurity(connection: QueueConnection): Promise<Finding | null> {
  const found = visibleInboxOf(connection);
  if (found === null || found.option === 'off') return null;
  return found.table.checkRowSecurity().catch((error: unknown) => {
    if (found.option === 'on' || !isNotSetUp(error)) throw error;
    return null;
  });
}

/** The inbox of a connection that has the option, or of one that the CLI has opened. */
export function visibleInboxOf(connection: QueueConnection) {
  const { name, backend } = outboxOf(connection) ?? connection;
  const table = inboxTableOf(backend);
  if (table === null) return null;
  const option: InboxStatus['option'] | undefined = table.isEnabled ? 'on' : withoutOption.get(table);
  return option === undefined ? null : { name, table, option };
}

export function sumOfRows(counts: readonly InboxCounts[]): Omit<InboxCounts, 'queue'> {
  return {
    ready: counts.reduce((sum, { ready }) => sum + ready, 0),
    postponed: counts.reduce((sum, { postponed }) => sum + postponed, 0),
    oldestSeconds: counts.reduce((max, { oldestSeconds }) => Math.max(max, oldestSeconds), 0),
  };
}

export function describeRows({ ready, postponed, oldestSeconds }: RowCounts): string {
  const age = oldestSeconds === null ? '' : ` (the oldest for ${formatAge(oldestSeconds)})`;
  return `${formatCount(ready)} ${ready === 1 ? 'row' : 'rows'} waiting and ${formatCount(postponed)} postponed${age}`;
}

/** Ends a sentence about the inbox. The failed jobs of a broker do not include the failed rows. */
export function failedRowsNote({ connection }: InboxStatus, shownConnection: string): string {
  return connection === shownConnection
    ? ''
    : `; for failed rows, see the failed jobs of --connection=${connection}`;
}

/** An application without the inbox lacks its table, or the permission to read it. */
export function isNotSetUp(error: unknown): boolean {
  return error instanceof SchemaOutdatedException || isForbidden(error);
}
