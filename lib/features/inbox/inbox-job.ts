// Describes the job that a row would become, for a search. Unlike a conversion, it gets what it can from an invalid row.
import {
  type InboxRow,
  isName,
  MAX_DELAY_SECONDS,
  type WireObject,
  type WireValue,
} from '../../contract/index.js';
import { isWireObject } from '../../jobs/arguments/wire-value.js';
import { groupOf, type JobDefinition, uniqueKeyOf } from '../../jobs/index.js';
import { hashUniqueKey } from '../../queue/index.js';
import { queueOfRow } from './conversion.js';
import { jobOfArgs, parseExactly } from './row-arguments.js';
import { heapRoomFor } from './row-memory.js';

export interface InboxJob {
  readonly rowId: string;
  /** The name of its class if this process has that, and otherwise the column. */
  readonly name: string;
  readonly queue: string;
  readonly metadata: Readonly<Record<string, string>>;
  readonly group: string | null;
  /** The hash of the unique key. */
  readonly key: string | null;
  /** Exact values. Anything but a JSON object is wrapped as `{ data }`. */
  readonly args: WireObject | null;
  readonly pushedAt: Date;
  /** Null if it is due. */
  readonly runAt: Date | null;
  /** The fields that this process cannot know. They are null or empty, and the queue is a guess. */
  readonly unknown: readonly ('queue' | 'group' | 'key' | 'args' | 'metadata')[];
}

/** In this file, undefined stands for a value that cannot be known. */
export function inboxJobOf(row: InboxRow, definition: JobDefinition | null): InboxJob {
  const { id, bytes, columns, now, insertedAt } = row;
  const isReadable = columns.args === null ? bytes === 0 : heapRoomFor(row) === 'enough';
  const computed = definition === null ? {} : computedBy(definition, isReadable ? columns.args : undefined);
  const key = columns.uniqueKey ?? computed.key;
  const found = {
    queue: isName(columns.queue) ? columns.queue : definition?.queue,
    group: computed.group,
    key: typeof key === 'string' ? hashUniqueKey(key) : key,
    args: isReadable ? argsOf(columns.args) : undefined,
    metadata: metadataOf(columns.metadata),
  };
  const runAt = (columns.runAt ?? 0) * 1_000;
  return {
    rowId: id,
    name: definition?.name ?? columns.name,
    queue: queueOfRow(row, definition),
    metadata: found.metadata ?? {},
    group: found.group ?? null,
    key: found.key ?? null,
    args: found.args ?? null,
    pushedAt: new Date(insertedAt > 0 ? insertedAt : now),
    runAt: runAt > now ? new Date(Math.min(runAt, now + MAX_DELAY_SECONDS * 1_000)) : null,
    unknown: (Object.keys(found) as (keyof typeof found)[]).filter((field) => found[field] === undefined),
  };
}

function computedBy(
  definition: JobDefinition,
  args: string | null | undefined,
): Partial<Record<'group' | 'key', string | null | undefined>> {
  const job = args === undefined ? undefined : unlessThrown(() => jobOfArgs(definition, args));
  if (job !== undefined)
    return { group: unlessThrown(() => groupOf(definition, job)), key: unlessThrown(() => uniqueKeyOf(job)) };
  return {
    group: definition.group === undefined ? null : undefined,
    key: 'uniqueKey' in definition.target.prototype ? undefined : null,
  };
}

function argsOf(text: string | null): WireObject {
  const data = text === null ? {} : (unlessThrown(() => parseExactly('args', text)) ?? text);
  return isWireObject(data) ? data : { data };
}

/** A value that is not a string fails its row, but still says whose row that is. */
function metadataOf(text: string | null): InboxJob['metadata'] | undefined {
  const given = text === null ? {} : unlessThrown(() => parseExactly('metadata', text) ?? {});
  if (given === undefined || !isWireObject(given)) return undefined;
  const textOf = (value: WireValue): string => (typeof value === 'string' ? value : JSON.stringify(value));
  return Object.fromEntries(Object.entries(given).map(([name, value]) => [name, textOf(value)]));
}

function unlessThrown<T>(compute: () => T): T | undefined {
  try {
    return compute();
  } catch {
    return undefined;
  }
}
