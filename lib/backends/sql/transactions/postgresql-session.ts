import { randomText } from '../../../internal/random.js';
import type { SqlRow, SqlValue } from '../executor/sql-executor.js';
import type { Statements } from '../executor/transaction.js';
import { invalidTransaction, NOT_IN_TRANSACTION } from './client-adapters.js';
import { asPostgresqlValue, type CheckedSession, readFacts } from './portable-session.js';

/** The start time and the port identify the server. No setting of a session changes how these values are written. */
export const POSTGRESQL_FACTS = `select 1 as one,
  concat_ws(' ',
    encode(convert_to(current_database(), current_setting('server_encoding')), 'hex'),
    extract(epoch from pg_postmaster_start_time())::numeric, current_setting('port')
  ) as id,
  current_setting('transaction_isolation') as isolation, current_setting('client_encoding') as encoding,
  case when to_regproc('plpgsql_call_handler') is not null then has_language_privilege('plpgsql', 'usage')::text end
    as plpgsql`;

/**
 * Runs the statement that a setting holds, and replaces it with the result or the error. The request is a list of the word
 * `request`, a token, the statement and its values. The last two are base64, which every client encoding leaves unchanged.
 */
const blockFor = (setting: string, body: string): string => `
declare
  request text[] := string_to_array(current_setting('${setting}', true), ',', '-');
  texts text[];
  item text;
  selected record;
  results json[] := '{}';
  changed bigint;
  response text;
begin
  if request[1] is distinct from 'request' then return; end if;
  begin
    foreach item in array request[3:] loop
      texts := array_append(texts, convert_from(decode(item, 'base64'), 'UTF8'));
    end loop;
    ${body}
    response := json_build_object('rows', results, 'count', changed);
  exception when others or query_canceled then
    response := json_build_object('code', sqlstate, 'message', sqlerrm);
  end;
  item := set_config('${setting}', request[2] || ',' || encode(convert_to(response, 'UTF8'), 'base64'), true);
end`;

const RUN = 'execute texts[1] using texts[2:]; get diagnostics changed = row_count;';
const ALL = `for selected in execute texts[1] using texts[2:] loop
      results := array_append(results, to_json(selected));
    end loop;`;

/** Under serializable, a scan of a small table would conflict with every other transaction that writes to it. */
const withoutScans = (body: string): string => `item := current_setting('enable_seqscan');
    set local enable_seqscan = off;
    ${body}
    item := set_config('enable_seqscan', item, true);`;

type Response = { rows: SqlRow[]; count: number } | { code: string; message: string };

/** Two adapters may share a connection, so each call in flight has a setting of its own. */
const slotsInUse = new Set<number>();

/** Checks the application's session, and returns statements that cannot abort its transaction. */
export async function checkPostgresql(statements: Statements): Promise<CheckedSession> {
  const { id, isolation, encoding, plpgsql } = await readFacts(statements, POSTGRESQL_FACTS);
  const facts = { id, isSerializable: isolation === 'serializable' };
  if (plpgsql === 'true') {
    const [run, all] = facts.isSerializable ? [withoutScans(RUN), withoutScans(ALL)] : [RUN, ALL];
    return {
      ...facts,
      statements: {
        run: async (sql, values) => (await runInBlock(statements, run, sql, values)).count,
        all: async (sql, values) => (await runInBlock(statements, all, sql, values)).rows,
      },
    };
  }
  if (encoding !== 'UTF8') {
    throw invalidTransaction(
      `a session with the client_encoding ${String(encoding)} whose user may not use PL/pgSQL`,
      'Set client_encoding to UTF8, or run "grant usage on language plpgsql" for the user.',
    );
  }
  // Outside a transaction, PostgreSQL rejects a savepoint.
  return {
    ...facts,
    statements,
    assertOpen: async () => void (await statements.run('savepoint kinetis_queue')),
  };
}

/**
 * A savepoint would also cover the statements that the application sends meanwhile. A block catches the error on the server
 * instead, and undoes only its own statement. It has no parameters or result, so a setting of the transaction carries both.
 */
async function runInBlock(
  statements: Statements,
  body: string,
  sql: string,
  values: readonly SqlValue[] = [],
): Promise<{ rows: SqlRow[]; count: number }> {
  const token = randomText(8, 'hex');
  const texts = [sql.replace(/(?<![\w$])\$(\d+)/g, '($$1[$1])'), ...values.map(asPostgresqlValue)];
  const encoded = texts.map((text) => (text === null ? '-' : Buffer.from(String(text)).toString('base64')));
  let slot = 0;
  while (slotsInUse.has(slot)) slot += 1;
  slotsInUse.add(slot);
  const setting = `kinetis_queue.call_${slot}`;
  try {
    const request = ['request', token, ...encoded].join();
    await statements.all(`select 1 as one where set_config('${setting}', $1::text, true) is null`, [request]);
    await statements.run(`do '${blockFor(setting, body).replaceAll("'", "''")}'`);
    const [row] = await statements.all(`select current_setting('${setting}', true) as response`);
    const [found, json = ''] = String(row?.['response']).split(',');
    // The setting ends with the transaction. Without one, the block has found no request and has run nothing.
    if (found !== token) throw invalidTransaction(NOT_IN_TRANSACTION);
    const response = JSON.parse(Buffer.from(json, 'base64').toString()) as Response;
    if ('rows' in response) return response;
    throw Object.assign(new Error(response.message), { code: response.code, severity: 'ERROR' });
  } finally {
    slotsInUse.delete(slot);
  }
}
