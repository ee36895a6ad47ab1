import { FEWEST_SHARED_READS } from '../../contract/index.js';
import { type Batch, Batcher, type Pending, rejectAll } from '../../internal/batcher.js';
import { allByPosition, type Statement } from './dialects/statement.js';
import type { SqlRow, SqlSession, SqlValue } from './executor/sql-executor.js';

/** The values in which the reads of a shared statement may differ. */
const VARYING: ReadonlySet<string> = new Set(['queue', 'group', 'holds']);

interface Read extends Statement {
  readonly values: readonly SqlValue[];
}

type Rows = readonly SqlRow[];
/** The callers that have asked for the same values. */
type Callers = [Pending<Read, Rows>, ...Pending<Read, Rows>[]];

/**
 * A session for work that only reads, on PostgreSQL. If a statement is sent for many queues in one tick, the server gets it
 * once, with the list of those queues. Each statement takes a connection of its own, so this session has no transactions.
 */
export class SharedReads implements SqlSession {
  readonly #batcher = new Batcher<Read, Rows>({ send: async (_, batch) => this.#send(batch) });

  constructor(
    private readonly withSession: (work: (session: SqlSession) => Promise<Rows>) => Promise<Rows>,
  ) {}

  all(sql: string, values: readonly SqlValue[] = [], names: readonly string[] = []): Promise<Rows> {
    const read = { sql, names, values };
    return values.length === 0 || names.some(isVarying) ? this.#batcher.add(read) : this.#alone(read);
  }

  run(): never {
    throw new TypeError('Internal error: a shared session cannot write.');
  }

  atomically(): never {
    throw new TypeError('Internal error: a shared session has no transactions.');
  }

  #send(batch: Batch<Read, Rows>): void {
    for (const alike of Map.groupBy(batch, ({ request }) => keyOf(request, false)).values()) {
      const distinct = [...Map.groupBy(alike, ({ request }) => keyOf(request, true)).values()] as Callers[];
      if (distinct.length >= FEWEST_SHARED_READS) this.#together(distinct);
      else for (const callers of distinct) answer(callers, this.#alone(callers[0].request));
    }
  }

  #alone(read: Read): Promise<Rows> {
    return this.withSession((session) => allByPosition(session, read, read.values));
  }

  #together(distinct: readonly Callers[]): void {
    const reading = this.#alone(sharedRead(distinct.map(([{ request }]) => request)));
    const byPlace = reading.then((rows) => Map.groupBy(rows, (row) => Number(row['asked_place'])));
    for (const [index, callers] of distinct.entries())
      answer(
        callers,
        byPlace.then((rows) => rows.get(index + 1) ?? []),
      );
  }
}

function isVarying(name: string | undefined): boolean {
  return name !== undefined && VARYING.has(name);
}

/** Returns a key of the varying values, or else of the statement and its other values. */
function keyOf({ sql, names, values }: Read, ofVarying: boolean): string {
  const chosen = values.filter((_, index) => isVarying(names[index]) === ofVarying);
  return JSON.stringify(chosen) + (ofVarying ? '' : sql);
}

function answer(callers: Callers, rows: Promise<Rows>): void {
  rows.then(
    (result) => callers.forEach(({ resolve }) => resolve(result)),
    (error: unknown) => rejectAll(callers, error),
  );
}

/**
 * Returns a read that runs the statement of `reads` once for each of them. A lateral join is a nested loop, so the rows of
 * each keep their order.
 *
 * One plan serves all queues. If the statistics say that most rows are in one queue, it would scan the table for each of them.
 * The redundant range makes the planner expect few rows, and so use the index.
 */
function sharedRead(reads: readonly Read[]): Read {
  const [{ sql, names, values }] = reads as [Read];
  const columnOf = (position: string): string | null => {
    const name = names[Number(position) - 1];
    return isVarying(name) ? `asked_${name}` : null;
  };
  const inner = sql
    .replace(/\b((?:\w+\.)?(?:queue|list_group)) = (\$(\d+))/g, (condition, column, value, position) =>
      columnOf(position)
        ? `(${condition} and ${column} between (select ${value}) and (select ${value}))`
        : condition,
    )
    .replace(/\$(\d+)/g, (placeholder, position) => columnOf(position) ?? placeholder);
  const lists = names.flatMap((name, index) => (isVarying(name) ? `(select $${index + 1}::text[])` : []));
  const columns = [...names.filter(isVarying), 'place'].map((name) => `asked_${name}`);
  const asked = `unnest(${lists.join(', ')}) with ordinality as asked (${columns.join(', ')})`;
  return {
    sql: `select asked_place, found.* from ${asked} cross join lateral (${inner}) as found`,
    names,
    values: values.map((value, index) =>
      isVarying(names[index]) ? reads.map((read) => read.values[index] as string) : value,
    ),
  };
}
