import { hash } from 'node:crypto';
import {
  type DueRowsQuery,
  ENVELOPE_VERSION,
  type Finding,
  type InboxCounts,
  type InboxPage,
  type InboxRow,
  type InboxTable,
  type ListedRow,
  MAX_BODY_BYTES,
  retentionOf,
  type RowFailure,
  type RowOutcome,
} from '../../../contract/index.js';
import { within } from '../../../internal/deadline.js';
import { MysqlDialect } from '../dialects/mysql.dialect.js';
import { PostgresqlDialect } from '../dialects/postgresql.dialect.js';
import type { SqlDialect } from '../dialects/sql-dialect.js';
import { all, first, run, textList, type Values } from '../dialects/statement.js';
import type { SqlRow, SqlSession } from '../executor/sql-executor.js';
import type { FailedJobsPruner } from '../failed-jobs-pruner.js';
import { numberOrNull, textOrNull } from '../groups/group-row.js';
import { printable } from '../job-row.js';
import type { Notifications } from '../notifications.js';
import { translated } from '../server-errors.js';
import { checkRowSecurity } from '../row-security.js';
import type { SqlClient, Work } from '../sql-client.js';
import type { SqlSettings } from '../sql.options.js';
import { inLockingTransaction, OwnTransaction } from '../transactions/own-transaction.js';
import {
  bodyOfFailedRow,
  LARGE_ROW_VERSION,
  NOT_RETRIABLE,
  NOT_SHOWN,
  OVERSIZED_ROW_VERSION,
  rowOfFailedJob,
} from './failed-rows.js';

/** What the trigger of migration 4 notifies. No queue can have this name. */
const NOTIFICATION = ':inbox';
const ACTION = 'inbox';

/** How much is read of each column except `args`. Any valid value is much shorter. */
const MAX_COLUMN_LENGTH = 65_536;
/** Larger arguments of a failed row stay in the database when the row is listed. */
const MAX_SHOWN_BYTES = 256 * 1_024;
/** How much is kept of oversized arguments. A client that reads the column could not hold a much longer string. */
const MAX_KEPT_LENGTH = 100_000_000;
/** A page of `read()` has this many rows, with arguments up to this size. */
const READ = { limit: 200, maxBytes: 32 * 1_024 };
const ID_LIMIT = 2n ** 63n;

export class SqlInbox implements InboxTable {
  readonly isEnabled: boolean;
  readonly rowOfFailedJob = rowOfFailedJob;
  readonly #client: SqlClient;
  readonly #settings: SqlSettings;
  readonly #notifications: Notifications;
  readonly #pruner: FailedJobsPruner | null;

  constructor(
    client: SqlClient,
    settings: SqlSettings,
    notifications: Notifications,
    pruner: FailedJobsPruner | null,
  ) {
    this.isEnabled = settings.inbox;
    this.#client = client;
    this.#settings = settings;
    this.#notifications = notifications;
    this.#pruner = pruner;
  }

  listNew(names: readonly string[], limit: number): Promise<InboxPage> {
    const values = { ...nameList(names), limit };
    const isWanted = (row: SqlRow): boolean =>
      Number(row['retry_at']) === 0 && names.includes(String(row['name']));
    return this.#run(async (session, dialect) => {
      const rows = await (dialect instanceof MysqlDialect
        ? listNewOnMysql(session, dialect, values)
        : all(session, dialect.inboxSql.listNewRows, values));
      return { rows: rows.filter(isWanted).map(listedRowOf), hasMore: rows.length === limit };
    });
  }

  async listDue({ names, queues, graceMs, limit }: DueRowsQuery): Promise<InboxPage> {
    const givenQueues = JSON.stringify(queues.includes('default') ? [...queues, null] : queues);
    const values = {
      ...nameList(names),
      queues: queues.length > 0 ? queues : [null],
      givenQueues,
      graceMs,
      limit,
    };
    const rows = await this.#run((session, { inboxSql }) => all(session, inboxSql.listDueRows, values));
    return {
      rows: rows.map(listedRowOf).toSorted((a, b) => Number(a.id) - Number(b.id)),
      hasMore: rows.length === limit,
    };
  }

  async take<Outcome extends RowOutcome>(
    listed: readonly ListedRow[],
    decide: (rows: readonly InboxRow[], transaction: unknown) => Promise<readonly Outcome[]>,
  ): Promise<readonly Outcome[]> {
    const { commandTimeoutMs } = this.#settings;
    const taking = this.#client.sessionUnlessBlocked(
      (outside, dialect) =>
        inLockingTransaction(outside, dialect, commandTimeoutMs, async (session) => {
          const rows = await lockPrefix(session, dialect, listed);
          const transaction = new OwnTransaction(this.#client, session);
          // SQLite has no timeout for an idle transaction.
          const outcomes = await within(commandTimeoutMs, decide(rows, transaction)).finally(() =>
            transaction.end(),
          );
          await this.#apply(session, dialect, outcomes);
          return { outcomes, transaction };
        }),
      { purpose: 'push' },
    );
    const { outcomes, transaction } = await translated(ACTION, taking);
    for (const callback of transaction.afterCommit) callback();
    if (outcomes.length > 0) this.#notifications.foundWork(NOTIFICATION);
    const failedIn = outcomes.flatMap((each: RowOutcome) => (each.action === 'fail' ? each.job.queue : []));
    if (failedIn.length > 0) await this.#pruner?.prune(failedIn);
    return outcomes;
  }

  async postpone(rows: readonly ListedRow[], retryInMs: number): Promise<void> {
    const values = { ...idList(rows), graceFrom: null, retryInMs };
    await this.#run((session, { inboxSql }) => run(session, inboxSql.postponeRows, values));
  }

  beforePoll(names: readonly string[]): (signal: AbortSignal) => Promise<void> {
    const notifications = this.#notifications;
    // A worker may spare another its poll only if both have the same jobs.
    const topic = `${NOTIFICATION}:${hash('sha256', names.join(), 'base64url')}`;
    notifications.topics.set(NOTIFICATION, topic);
    const announceEmpty = notifications.beforePoll([topic]);
    return (signal) => {
      announceEmpty();
      notifications.listen();
      return notifications.local.wait([topic], notifications.nextPollInMs([NOTIFICATION]), signal);
    };
  }

  checkRowSecurity(): Promise<Finding | null> {
    return this.#run(rowSecurityOf);
  }

  async *read(): AsyncIterable<readonly InboxRow[]> {
    for (let from = -ID_LIMIT; from < ID_LIMIT;) {
      const rows = await this.#readFrom(String(from), READ);
      const isLarge = ({ bytes }: InboxRow): boolean => bytes > READ.maxBytes && bytes <= MAX_BODY_BYTES;
      yield rows.filter((row) => !isLarge(row));
      for (const { id } of rows.filter(isLarge))
        yield (await this.#readFrom(id, { limit: 1, maxBytes: MAX_BODY_BYTES })).filter(
          (row) => row.id === id,
        );
      const last = rows[READ.limit - 1];
      from = last === undefined ? ID_LIMIT : BigInt(last.id) + 1n;
    }
  }

  async #readFrom(from: string, limits: typeof READ): Promise<InboxRow[]> {
    const values = { from, ...limits, maxLength: MAX_COLUMN_LENGTH };
    return (await this.#run((session, { inboxSql }) => all(session, inboxSql.readRows, values))).map(
      inboxRowOf,
    );
  }

  remove(ids: readonly string[]): Promise<string[]> {
    const values = idList(ids.map((id) => ({ id })));
    return this.#run((outside, dialect) =>
      inLockingTransaction(outside, dialect, this.#settings.commandTimeoutMs, async (session) => {
        const rows = (await all(session, dialect.inboxSql.waitForRows, values)).map(({ id }) => ({
          id: String(id),
        }));
        await removeAll(session, dialect, rows, 'nothing was erased from it');
        return rows.map(({ id }) => id);
      }),
    );
  }

  async count(): Promise<InboxCounts[]> {
    const rows = await this.#run((session, { inboxSql }) => all(session, inboxSql.countInbox));
    return rows.map((row) => ({
      queue: textOrNull(row['queue']),
      ready: Number(row['ready']),
      postponed: Number(row['postponed']),
      oldestSeconds: Math.max(0, Number(row['oldest_ms'])) / 1_000,
    }));
  }

  async #apply(session: SqlSession, dialect: SqlDialect, outcomes: readonly RowOutcome[]): Promise<void> {
    const removed: InboxRow[] = [];
    const postponed = new Map<string, { readonly times: Values; readonly rows: InboxRow[] }>();
    for (const outcome of outcomes) {
      if (outcome.action === 'postpone') {
        const times = { graceFrom: outcome.graceFrom, retryInMs: outcome.retryInMs };
        postponed.getOrInsert(JSON.stringify(times), { times, rows: [] }).rows.push(outcome.row);
        continue;
      }
      if (outcome.action === 'fail' && retentionOf(this.#settings.failedJobs, outcome.job.queue) !== null)
        await storeFailure(session, dialect, outcome.row, outcome);
      removed.push(outcome.row);
    }
    for (const { times, rows } of postponed.values())
      await run(session, dialect.inboxSql.postponeRows, { ...idList(rows), ...times });
    await removeAll(session, dialect, removed, 'its job was not pushed');
    const pushed = outcomes.flatMap((each) => (each.action === 'push' ? each.row : []));
    await removeOvertaken(session, dialect, pushed);
  }

  #run<T>(work: Work<T>): Promise<T> {
    return translated(ACTION, this.#client.session(work));
  }
}

async function listNewOnMysql(
  session: SqlSession,
  { inboxSql }: MysqlDialect,
  values: Values,
): Promise<readonly SqlRow[]> {
  const id = textOrNull((await first(session, inboxSql.firstNewRow, values))?.['id']);
  return id === null ? [] : all(session, inboxSql.listNewRows, { ...values, first: id });
}

async function lockPrefix(
  session: SqlSession,
  { inboxSql }: SqlDialect,
  listed: readonly ListedRow[],
): Promise<InboxRow[]> {
  const values = { ...idList(listed), maxBytes: MAX_BODY_BYTES, maxLength: MAX_COLUMN_LENGTH };
  const locked = new Map(
    (await all(session, inboxSql.lockRows, values)).map((row) => [String(row['id']), row]),
  );
  const rows: InboxRow[] = [];
  for (const { id } of listed) {
    const row = locked.get(id);
    if (row === undefined) break;
    rows.push(inboxRowOf(row));
  }
  return rows;
}

/** A policy, a rule or a trigger can skip a row without an error. If its job were committed, the row would give another. */
async function removeAll(
  session: SqlSession,
  dialect: SqlDialect,
  rows: readonly Pick<ListedRow, 'id'>[],
  consequence: string,
): Promise<void> {
  if (rows.length === 0 || (await run(session, dialect.inboxSql.removeRows, idList(rows))) >= rows.length)
    return;
  const security = await rowSecurityOf(session, dialect);
  const reason =
    security === null || security.level === 'ok'
      ? 'Look for a trigger or a rule on its table that skips deletions'
      : `The ${security.message}. To fix it, ${security.mend}`;
  throw new Error(`The database did not delete a row of the inbox, so ${consequence}. ${reason}.`);
}

/**
 * Deletes the postponed rows that a later row has replaced. Row A may wait for a deploy while row B, which has the same key, is
 * pushed. The push of A would then replace the job of B, and the older change would win.
 */
async function removeOvertaken(
  session: SqlSession,
  { inboxSql }: SqlDialect,
  pushed: readonly InboxRow[],
): Promise<void> {
  const replacements = pushed.filter(
    ({ columns }) => columns.onDuplicate === 'replace' && columns.uniqueKey !== null,
  );
  if (replacements.length === 0) return;
  const lastIds = new Map(
    replacements.map(({ id, columns: { name, queue, uniqueKey } }) => [
      JSON.stringify([name, queue, uniqueKey]),
      BigInt(id),
    ]),
  );
  const postponed = await all(session, inboxSql.listPostponedRows, {
    ...nameList([...new Set(replacements.map(({ columns }) => columns.name))]),
    ...textList([...new Set(replacements.map(({ columns }) => String(columns.uniqueKey)))]),
  });
  const overtaken = postponed.flatMap(({ id, name, queue, unique_key: key }) => {
    const lastId = lastIds.get(JSON.stringify([name, queue, key]));
    return lastId !== undefined && BigInt(String(id)) < lastId ? { id: String(id) } : [];
  });
  if (overtaken.length > 0) await run(session, inboxSql.removeRows, idList(overtaken));
}

async function storeFailure(
  session: SqlSession,
  dialect: SqlDialect,
  row: InboxRow,
  failed: RowFailure,
): Promise<void> {
  const { job, failure } = failed;
  const { note, ...stored } = await storedFormOf(session, dialect, row, failed);
  await run(session, dialect.inboxSql.failRow, {
    ...failure,
    ...stored,
    message: printable(failure.message + note, dialect.asciiOnly),
    id: row.id,
    jobId: job.id,
    queue: job.queue,
  });
}

/** Chooses among the forms that failed-rows.ts describes. */
async function storedFormOf(
  session: SqlSession,
  dialect: SqlDialect,
  { id, bytes, columns }: InboxRow,
  { job, failure }: RowFailure,
) {
  const fits = async (body: string, addedBytes: number): Promise<boolean> =>
    !(dialect instanceof MysqlDialect) || dialect.server.fits(session, body + failure.message, addedBytes);
  if (bytes <= MAX_SHOWN_BYTES) {
    const body = bodyOfFailedRow(id, columns, job);
    if (await fits(body, 0)) return { v: ENVELOPE_VERSION, body, maxLength: 0, note: '' };
  }
  const body = `${bodyOfFailedRow(id, { ...columns, args: null }, job)}\n`;
  return bytes <= MAX_BODY_BYTES && (await fits(body, bytes))
    ? { v: LARGE_ROW_VERSION, body, maxLength: MAX_KEPT_LENGTH, note: NOT_SHOWN }
    : { v: OVERSIZED_ROW_VERSION, body: null, maxLength: MAX_KEPT_LENGTH, note: NOT_RETRIABLE };
}

function nameList(names: readonly string[]): Values {
  return { names, givenNames: JSON.stringify(names) };
}

/** Ids are strings, because a producer can choose one that a number cannot hold. */
function idList(rows: readonly Pick<ListedRow, 'id'>[]): Values {
  const ids = rows.map(({ id }) => id);
  return { ids, given: `[${ids.join()}]` };
}

function listedRowOf(row: SqlRow): ListedRow {
  return { id: String(row['id']), bytes: Number(row['bytes']) };
}

function inboxRowOf(row: SqlRow): InboxRow {
  return {
    id: String(row['id']),
    bytes: Number(row['bytes']),
    now: Number(row['now']),
    insertedAt: Number(row['inserted_at']),
    graceFrom: Number(row['grace_from']) || null,
    columns: {
      name: String(row['name']),
      args: textOrNull(row['args']),
      queue: textOrNull(row['queue']),
      runAt: numberOrNull(row['run_at']),
      priority: textOrNull(row['priority']),
      uniqueKey: textOrNull(row['unique_key']),
      metadata: textOrNull(row['metadata']),
      onDuplicate: textOrNull(row['policy']),
    },
  };
}

async function rowSecurityOf(session: SqlSession, dialect: SqlDialect): Promise<Finding | null> {
  const findings =
    dialect instanceof PostgresqlDialect ? await checkRowSecurity(session, dialect, 'inbox') : [];
  const [found] = findings;
  return found ? { topic: found.topic, level: found.level, message: found.message, mend: found.mend } : null;
}
