import { randomText } from '../../../internal/random.js';
import { classifyPostgresql } from '../dialects/driver-errors.js';
import type { SqlRow, SqlValue, Statements } from '../executor/sql-executor.js';
import { POSTGRESQL_STATEMENTS } from '../postgresql-statements.generated.js';
import { type AdaptedTransaction, has, invalidTransaction, notInTransaction } from './client-adapters.js';
import { asPostgresqlValue, type CheckedSession, readFacts } from './portable-session.js';

export const POSTGRESQL_FACTS = `select 1 as one, (${POSTGRESQL_STATEMENTS.serverId.sql}) as id,
  encode(convert_to(current_user, current_setting('server_encoding')), 'hex') as role,
  current_setting('transaction_isolation') as isolation, current_setting('client_encoding') as encoding,
  current_setting('array_nulls') as nulls,
  case when to_regproc('plpgsql_call_handler') is not null then has_language_privilege('plpgsql', 'usage')::text end
    as plpgsql`;

/** Compares two ids from `POSTGRESQL_FACTS`. */
export function hasSameDatabaseName(one: unknown, other: unknown): boolean {
  return String(one).split(' ')[0] === String(other).split(' ')[0];
}

/** Returns a row if the role may read a table. Row-level security would hide rows without an error. */
const SEES_ALL_ROWS = `select 1 as one from to_regclass($1::text) as found
  where has_table_privilege(found, 'select') and not row_security_active(found)`;

/** Only the block survives statement_timeout, so a long request is sent in pieces that each take little time. */
const PIECE_LENGTH = 256 * 1_024;

/**
 * Runs the statement that these settings hold, and puts the result or the error into the first. Each holds a token, a colon
 * and a piece of the request. The request lists the statement and its values as base64, which no client encoding changes.
 */
const blockFor = (settings: readonly string[], body: string): string => `
declare
  token text := split_part(current_setting('${settings[0]}', true), ':', 1);
  pieces text[];
  texts text[];
  item text;
  selected record;
  results json[] := '{}';
  changed bigint;
begin
  foreach item in array array['${settings.join("', '")}'] loop
    item := current_setting(item, true);
    if (token <> '' and starts_with(item, token || ':')) is not true then return; end if;
    pieces := array_append(pieces, split_part(item, ':', 2));
  end loop;
  foreach item in array string_to_array(array_to_string(pieces, ''), ',', '-') loop
    texts := array_append(texts, convert_from(decode(item, 'base64'), 'UTF8'));
  end loop;
  ${body}
  ${respond(settings, "'rows', results, 'count', changed")}
exception when others or query_canceled then
  ${respond(settings, "'code', sqlstate, 'message', sqlerrm")}
end`;

const respond = ([setting]: readonly string[], fields: string): string =>
  `item := set_config('${setting}', token || ',' || encode(convert_to(json_build_object(${fields})::text, 'UTF8'), 'base64'), true);`;

const runBody = (execute: string): string => `${execute}; get diagnostics changed = row_count;`;
const allBody = (execute: string): string => `for selected in ${execute} loop
    results := array_append(results, to_json(selected));
  end loop;`;

/** Under serializable, a scan of a small table would conflict with every other transaction that writes to it. */
const withoutScans = (body: string): string => `item := current_setting('enable_seqscan');
    set local enable_seqscan = off;
    ${body}
    item := set_config('enable_seqscan', item, true);`;

type Body = (execute: string) => string;

type Response = { rows: SqlRow[]; count: number } | { code: string; message: string };

/** Two adapters may share a connection, so each call in flight has a setting of its own. */
const slotsInUse = new Set<number>();

const SAVEPOINT = 'savepoint kinetis_queue';

const aborting = new WeakSet<object>();

/** Whether this transient error has left the application's transaction aborted. Its commit would silently roll back. */
export function hasAborted(error: unknown): boolean {
  return error instanceof Error && aborting.has(error);
}

/** Checks the application's session, and returns statements whose failure does not abort its transaction. */
export async function checkPostgresql(
  given: Statements,
  { keepsOrder = false }: AdaptedTransaction,
): Promise<CheckedSession> {
  const statements = wrapped(given, (send) => send().catch(noteAbort));
  const { id, role, isolation, encoding, nulls, plpgsql } = await readFacts(statements, POSTGRESQL_FACTS);
  const facts = { id, isSerializable: isolation === 'serializable' };
  const seesCommits = isolation === 'read committed' || isolation === 'read uncommitted';
  /** `safe` are statements whose failure leaves the transaction usable. */
  const readsWith = (safe: Statements): Pick<CheckedSession, 'statements' | 'canRead'> => ({
    statements: safe,
    canRead: async (table, queuesRole) =>
      seesCommits && (role === queuesRole || (await safe.all(SEES_ALL_ROWS, [table])).length > 0),
  });
  if (plpgsql === 'true') {
    const corrected =
      (body: Body): Body =>
      (execute) => {
        const text = facts.isSerializable ? withoutScans(body(execute)) : body(execute);
        // Without the setting, a null in a list is read as text.
        return nulls === 'on' ? text : `set local array_nulls = on; ${text} set local array_nulls = off;`;
      };
    const [run, all] = [corrected(runBody), corrected(allBody)];
    return {
      ...facts,
      ...readsWith({
        run: async (sql, values) => (await runInBlock(statements, run, sql, values)).count,
        all: async (sql, values) => (await runInBlock(statements, all, sql, values)).rows,
      }),
    };
  }
  if (encoding !== 'UTF8' || nulls !== 'on') {
    throw invalidTransaction(
      `a session with the client_encoding ${String(encoding)} and array_nulls ${String(nulls)}, whose user may not use PL/pgSQL`,
      'Set client_encoding to UTF8 and array_nulls to on, or run "grant usage on language plpgsql" for the user.',
    );
  }
  const unprotected = {
    statements,
    readAborts: async (table: string) => (await statements.all(SEES_ALL_ROWS, [table])).length === 0,
  };
  return {
    ...facts,
    ...(keepsOrder ? readsWith(wrapped(given, (send) => inSavepoint(statements, send))) : unprotected),
    // PostgreSQL rejects this outside a transaction. Unlike a savepoint, it can be repeated without using anything up.
    assertOpen: async () => void (await statements.run('lock table pg_catalog.pg_am in access share mode')),
  };
}

function wrapped({ run, all }: Statements, wrap: <T>(send: () => Promise<T>) => Promise<T>): Statements {
  return {
    run: (sql, values) => wrap(() => run(sql, values)),
    all: (sql, values) => wrap(() => all(sql, values)),
  };
}

function noteAbort(error: unknown): never {
  if (error instanceof Error && ['refused', 'locked'].includes(classifyPostgresql(error)))
    aborting.add(error);
  throw error;
}

/** The savepoint and the statement are sent at once, so the rollback cannot undo a write of the application. */
async function inSavepoint<T>({ run }: Statements, send: () => Promise<T>): Promise<T> {
  const [set, sent] = await Promise.allSettled([run(SAVEPOINT), send()]);
  if (set.status === 'rejected') throw set.reason;
  if (sent.status === 'fulfilled') return run(`release ${SAVEPOINT}`).then(() => sent.value);
  // After a timeout of the client, the statement and later ones of the application may still succeed.
  if (has<{ severity: unknown }>(sent.reason, 'severity')) {
    await run(`rollback to ${SAVEPOINT}; release ${SAVEPOINT}`).catch(() => noteAbort(sent.reason));
  }
  throw sent.reason;
}

/**
 * A savepoint would also cover the statements that the application sends meanwhile. A block catches the error on the server
 * instead, and undoes only its own statement. It has no parameters or result, so a setting of the transaction carries both.
 */
async function runInBlock(
  statements: Statements,
  body: Body,
  sql: string,
  values: readonly SqlValue[] = [],
): Promise<{ rows: SqlRow[]; count: number }> {
  const token = randomText(8, 'hex');
  const texts = [sql, ...values.map(asPostgresqlValue)];
  const encoded = texts.map((text) => (text === null ? '-' : Buffer.from(String(text)).toString('base64')));
  const request = encoded.join();
  const using = values.map((_, index) => `${index === 0 ? ' using' : ','} texts[${index + 2}]`).join('');
  let slot = 0;
  while (slotsInUse.has(slot)) slot += 1;
  slotsInUse.add(slot);
  const settings: string[] = [];
  try {
    for (let from = 0; from < request.length; from += PIECE_LENGTH) {
      const setting = `kinetis_queue.call_${slot}_${settings.length}`;
      settings.push(setting);
      await statements.all(`select 1 as one where set_config('${setting}', $1::text, true) is null`, [
        `${token}:${request.slice(from, from + PIECE_LENGTH)}`,
      ]);
    }
    const block = blockFor(settings, body(`execute texts[1]${using}`));
    await statements.run(`do '${block.replaceAll("'", "''")}'`);
    const [row] = await statements.all(`select current_setting('${settings[0]}', true) as response`);
    const [found, json = ''] = String(row?.['response']).split(',');
    // The setting ends with the transaction. Without one, the block has found no request and has run nothing.
    if (found !== token) throw notInTransaction();
    const response = JSON.parse(Buffer.from(json, 'base64').toString()) as Response;
    if ('rows' in response) return response;
    throw Object.assign(new Error(response.message), { code: response.code, severity: 'ERROR' });
  } finally {
    slotsInUse.delete(slot);
  }
}
