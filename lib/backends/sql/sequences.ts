// Finds and advances PostgreSQL's sequences that are behind their tables. Logical replication copies rows, but not sequences.
// A new row then collides with a copied one, or gets a lower position and overtakes it.
import { isDuplicateKey } from './dialects/driver-errors.js';
import { PostgresqlDialect } from './dialects/postgresql.dialect.js';
import type { SqlDialect } from './dialects/sql-dialect.js';
import { all, isTrue } from './dialects/statement.js';
import type { SqlRow, SqlSession } from './executor/sql-executor.js';
import { insertOfOneRow, tableName } from './permissions.js';

/** The tables that have a sequence: its column, when a row was stored, and which rows may get another position. */
const NUMBERED = {
  // The receipt of a running job names its position.
  jobs: { column: 'seq', storedAt: 'stored_at', isMovable: 'token is null' },
  failed_jobs: { column: 'seq', storedAt: 'failed_at', isMovable: 'true' },
  // The order of these rows does not matter.
  group_arrivals: { column: 'seq', storedAt: null, isMovable: 'false' },
  inbox: { column: 'id', storedAt: 'inserted_at', isMovable: 'true' },
} as const;

export type NumberedTable = keyof typeof NUMBERED;

/**
 * A sequence is set this far beyond the last row. A push can take values between the read of a sequence and its `setval()`,
 * which would then set it back, and repeat those values. No pushes take this many in that instant.
 */
const GAP = 1_000_000;

/** Each request ends its transaction, and with it these. A check waits for a repair, which may not have moved its rows yet. */
const lock = (mode: '' | '_shared'): string =>
  `set local lock_timeout = 500; select pg_advisory_xact_lock${mode}(hashtext('kinetis sequences'))`;

export interface Sequence {
  readonly table: NumberedTable;
  /** It is `unknown` if this user cannot tell. */
  readonly state: 'ahead' | 'behind' | 'unknown';
}

interface Measured extends Sequence {
  /** A row of the statement `sequences`. */
  readonly facts: SqlRow;
  /** The highest position in the table. */
  readonly last: bigint;
  /** The position of the next row, or an upper bound of it. */
  readonly next: bigint;
}

export interface Sequences {
  /** The identity of the database, or undefined if it has no sequences. */
  readonly server: unknown;
  readonly sequences: readonly Sequence[];
  /** The tables whose sequence this call has advanced. */
  readonly advanced: readonly NumberedTable[];
}

/** Changes no row unless it `repairs`, but may use up a value of each sequence. Call it outside a transaction. */
export async function checkSequences(
  session: SqlSession,
  dialect: PostgresqlDialect,
  { repairs }: { readonly repairs: boolean },
): Promise<Sequences> {
  const rows = await all(session, dialect.sql.sequences);
  const sequences: Sequence[] = [];
  const advanced: NumberedTable[] = [];
  for (const facts of rows) {
    const found = await measure(session, dialect, facts);
    const isAdvanced = repairs && found.state === 'behind' && (await repair(session, dialect, found));
    if (isAdvanced) advanced.push(found.table);
    sequences.push({ table: found.table, state: isAdvanced ? 'ahead' : found.state });
  }
  return { server: rows[0]?.['server'], sequences, advanced };
}

export function tablesBehind({ sequences }: Sequences): NumberedTable[] {
  return sequences.flatMap(({ table, state }) => (state === 'behind' ? table : []));
}

/** Returns the table in which a new row got the position of an existing one, or undefined for any other error. */
export function collisionIn(error: unknown, { tables }: PostgresqlDialect): NumberedTable | undefined {
  if (!isDuplicateKey(error)) return undefined;
  // The server translates its messages, but not the name of the constraint.
  const name = new RegExp(`\\b${tables.prefix}(${Object.keys(NUMBERED).join('|')})_pkey`, 'i');
  return name.exec(Object(error).message)?.[1] as NumberedTable | undefined;
}

/** Returns the statements with which a migration tool can advance the sequences that are behind. */
export async function pendingAdvances(session: SqlSession, dialect: SqlDialect): Promise<string[]> {
  if (!(dialect instanceof PostgresqlDialect)) return [];
  const found = await checkSequences(session, dialect, { repairs: false });
  return tablesBehind(found).map((table) => advancingStatement(dialect, table));
}

/** Returns a statement for the owner of the table. It never sets the sequence back, so it is safe to repeat. */
function advancingStatement(dialect: PostgresqlDialect, table: NumberedTable): string {
  const [name, { column }] = [tableName(dialect, table), NUMBERED[table]];
  const sequence = `pg_get_serial_sequence('${name}', '${column}')`;
  return `select setval(${sequence}, max(${column}) + ${GAP}) from ${name} having max(${column}) + ${GAP / 2} > nextval(${sequence})`;
}

/** `message` continues "The server has". */
export function describeBehind(
  dialect: PostgresqlDialect,
  tables: readonly NumberedTable[],
): { message: string; mend: string } {
  const names = tables.map((table) => dialect.tables.prefix + table).join(' and ');
  const statements = tables.map((table) => advancingStatement(dialect, table)).join('; ');
  return {
    message:
      `a sequence that is behind the rows of ${names}, as after a move by logical replication. New rows would collide with ` +
      'older ones, or overtake them',
    mend: `run \`npx kinetis-queue migrate\` as the owner of the tables, or let the owner run \`${statements}\``,
  };
}

async function measure(session: SqlSession, dialect: PostgresqlDialect, facts: SqlRow): Promise<Measured> {
  const table = facts['table_name'] as NumberedTable;
  const unknown: Measured = { table, state: 'unknown', facts, last: 0n, next: 0n };
  if (!isTrue(facts['may_read_rows'])) return unknown;
  const { column } = NUMBERED[table];
  // The rows are from the statement's snapshot, so each got its position before the sequence is read.
  const newest = `select ${column} as last from ${tableName(dialect, table)} order by ${column} desc limit 1`;
  try {
    const [row] = await session.all(
      `${lock('_shared')}; select last, ${nextOf(facts)} as next from (${newest}) as newest`,
    );
    if (row === undefined) return { ...unknown, state: 'ahead' };
    const last = BigInt(String(row['last']));
    const next =
      row['next'] === null
        ? await positionOfTestRow(session, dialect, facts, last)
        : BigInt(String(row['next']));
    return next === null ? unknown : { ...unknown, state: next > last ? 'ahead' : 'behind', last, next };
  } catch (error) {
    const kind = dialect.classify(error);
    // A trigger or a policy may reject the test row. A lock on another table must not hold up jobs.
    if (kind === 'invalid' || kind === 'forbidden' || (kind === 'locked' && table !== 'jobs')) return unknown;
    throw error;
  }
}

function nextOf({ name, may_read, may_use }: SqlRow): string {
  if (isTrue(may_read)) return `(select last_value + is_called::integer from ${String(name)})`;
  return isTrue(may_use) ? `nextval(${literalOf(name)})` : 'null';
}

function literalOf(name: unknown): string {
  return `'${String(name).replaceAll("'", "''")}'`;
}

/** An insert needs no permission on the sequence, and the manual's roles have none. */
async function positionOfTestRow(
  session: SqlSession,
  dialect: PostgresqlDialect,
  facts: SqlRow,
  last: bigint,
): Promise<bigint | null> {
  const table = facts['table_name'] as NumberedTable;
  if (!isTrue(facts['may_insert'])) return null;
  const insert = `${insertOfOneRow(dialect, table)} returning ${NUMBERED[table].column} as next`;
  try {
    const [row] = await session.all(`begin; ${lock('_shared')}; ${insert}`);
    return row === undefined ? null : BigInt(String(row['next']));
  } catch (error) {
    if (collisionIn(error, dialect) === table) return last;
    // A trigger may raise any code.
    if (dialect.classify(error) === 'refused') return null;
    throw error;
  } finally {
    await session.run('rollback');
  }
}

/** Does what this user may, and returns whether the sequence is now ahead. */
async function repair(session: SqlSession, dialect: PostgresqlDialect, found: Measured): Promise<boolean> {
  const { table, facts, last } = found;
  const sequence = literalOf(facts['name']);
  const advance =
    isTrue(facts['may_advance']) &&
    `select setval(${sequence}, ${last + BigInt(GAP)}) where nextval(${sequence}) < ${last + BigInt(GAP / 2)}`;
  // Pushes have gone on taking low values since `next` was read. Without an advance, the next check gets to their rows.
  const before = advance ? found.next + BigInt(GAP / 10) : found.next;
  const move = isTrue(facts['may_move']) && movingStatement(dialect, found, before < last ? before : last);
  const send = async (...statements: (string | false)[]): Promise<void> => {
    try {
      await session.run([lock(''), ...statements.filter(Boolean)].join('; '));
    } catch (error) {
      // A trigger or a policy has rejected the move, or another process has just made it. A rollback does not undo `setval()`.
      if (!['invalid', 'forbidden'].includes(dialect.classify(error))) throw error;
    }
  };
  if (advance && move) {
    // A push may take a low value just before `setval()`, and commit after the move. Its job would then run first. So the move
    // waits for the open inserts, but not for a long transaction, because all other writes wait behind it.
    const awaitInserts = `set local lock_timeout = 250; lock table ${tableName(dialect, table)} in share row exclusive mode`;
    await send(advance, awaitInserts, move).catch((error: unknown) =>
      dialect.classify(error) === 'locked' ? send(advance, move) : Promise.reject(error),
    );
  } else if (advance || move) await send(advance, move);
  return advance !== false;
}

/**
 * A process that cannot see the sequence, or another program, may have added rows since the move. They are newer than the
 * last row, but come before it. This moves those below the position `before` behind it, in their order.
 */
function movingStatement(
  dialect: PostgresqlDialect,
  { table, last }: Measured,
  before: bigint,
): string | false {
  const { column, storedAt, isMovable } = NUMBERED[table];
  if (storedAt === null) return false;
  const name = tableName(dialect, table);
  // A job that is being completed has a negative time.
  const lastStoredAt = `select ${storedAt} from ${name} where ${column} <= ${last} and ${storedAt} > 0 order by ${column} desc limit 1`;
  return `with moved as (
      delete from ${name} as overtaking
      where ${column} = any (array(
        select ${column} from ${name} where ${column} < ${before} and ${isMovable} and ${storedAt} > (${lastStoredAt})
        for update skip locked
      ))
      returning overtaking as old, ${column} as position
    )
    insert into ${name} overriding system value
    select renumbered.*
    from
      (select old, ${last} + row_number() over (order by position) as position from moved) as numbered,
      jsonb_populate_record(old, jsonb_build_object('${column}', position)) as renumbered`;
}
