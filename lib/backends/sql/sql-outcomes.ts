import {
  type ClaimedMessage,
  type Mark,
  type Outcome,
  type OutcomeQuery,
  type OutcomeStore,
  QueueConfigurationException,
  ServerRefused,
  type StateSnapshot,
} from '../../contract/index.js';
import { partsOf } from '../../internal/batcher.js';
import type { CommonName } from './dialects/sql-dialect.js';
import { run, textList, type Values } from './dialects/statement.js';
import type { SqlRow } from './executor/sql-executor.js';
import { decodeStoredBody, foundJobOf } from './job-row.js';
import { tableName, tryPermission } from './permissions.js';
import { translated } from './server-errors.js';
import type { SqlClient } from './sql-client.js';

/** Two lists of this many ids fit into the smallest packet of MySQL. */
const IDS_PER_STATEMENT = 200;

/** The places that precede and follow every outcome. */
const OLD_END = { finishedAt: Number.MIN_SAFE_INTEGER, id: '0'.repeat(32) };
const NEW_END = { ...OLD_END, finishedAt: Number.MAX_SAFE_INTEGER };

/** Begins the error messages. */
const ACTION = 'state store';

/** Reads and removes the rows of `kinetis_queue_outcomes`. The dialects append them with the acks. */
export class SqlOutcomes implements OutcomeStore {
  readonly #client: SqlClient;

  constructor(client: SqlClient) {
    this.#client = client;
  }

  async checkPermissions(): Promise<void> {
    const actions = ['select', 'insert', 'delete'] as const;
    let table = '';
    const checking = this.#client.session(async (session, dialect) => {
      table = tableName(dialect, 'outcomes');
      for (const action of actions) await tryPermission(session, dialect, [action, 'outcomes']);
    });
    await translated(ACTION, checking).catch((cause: unknown) => {
      // A worker would take the server's own error for an outage.
      if (table === '' || !(cause instanceof ServerRefused && cause.isForbidden)) throw cause;
      throw new QueueConfigurationException(
        `The database user cannot record the successes of tracked jobs. Grant ${actions.join(', ')} on ${table} to that user. ` +
          'docs/backends/sql.md lists the permissions of each role.',
        { cause },
      );
    });
  }

  async find(ids: readonly string[]): ReturnType<OutcomeStore['find']> {
    const rows: SqlRow[] = [];
    for (const part of partsOf(ids, IDS_PER_STATEMENT))
      rows.push(...(await this.#read('findStatuses', textList(part))));
    const found = new Map<string, Outcome | ClaimedMessage>();
    for (const row of rows) {
      if (row['finished_at'] === null) found.getOrInsert(String(row['id']), messageOf(row));
      else found.set(idOf(row), outcomeOf({ ...row, expires_at: row['due_at'], value: row['body'] }));
    }
    return { now: await this.#timeOf(rows), records: ids.map((id) => found.get(id) ?? null) };
  }

  async stillWait(messages: readonly Mark[]): Promise<boolean[]> {
    const serials = new Map<unknown, number>();
    for (const part of partsOf(
      messages.map(({ id }) => id),
      2 * IDS_PER_STATEMENT,
    ))
      for (const row of await this.#read('waitingSerials', textList(part)))
        serials.set(String(row['id']), Number(row['serial']));
    return messages.map(({ id, serial }) => serials.get(id) === serial);
  }

  list(queue: string, query: OutcomeQuery): Promise<StateSnapshot<Outcome>> {
    const { isNewestFirst, after = isNewestFirst ? NEW_END : OLD_END, offset = 0, limit, isBrief } = query;
    const statement = `listOutcomes${isNewestFirst ? 'Before' : ''}${isBrief ? 'Brief' : ''}` as const;
    return this.#snapshot(statement, { queue, finishedAt: after.finishedAt, id: after.id, offset, limit });
  }

  oldest(): Promise<StateSnapshot<Outcome>> {
    return this.#snapshot('oldestOutcomes');
  }

  async count(queues: readonly string[], limit = Number.MAX_SAFE_INTEGER): Promise<number> {
    const [row] = await this.#read('countOutcomes', { limit, ...textList(queues) });
    return Number(row?.['outcomes']);
  }

  async remove(queue: string, ids: readonly string[]): Promise<void> {
    for (const part of partsOf(ids, IDS_PER_STATEMENT)) {
      const values = { queue, ...textList(part) };
      await translated(
        ACTION,
        this.#client.session((session, { sql }) => run(session, sql.removeOutcomes, values)),
      );
    }
  }

  async #snapshot(statement: CommonName, values?: Values): Promise<StateSnapshot<Outcome>> {
    const rows = await this.#read(statement, values);
    return { now: await this.#timeOf(rows), records: rows.map(outcomeOf) };
  }

  /** Each row has the time, so only an empty result needs a second statement. */
  async #timeOf(rows: readonly SqlRow[]): Promise<number> {
    return Number((rows.at(-1) ?? (await this.#read('now'))[0])?.['now']);
  }

  #read(statement: CommonName, values?: Values): Promise<readonly SqlRow[]> {
    return translated(ACTION, this.#client.read(statement, values));
  }
}

/** PostgreSQL stores the id as a UUID, and returns it with hyphens. */
function idOf(row: SqlRow): string {
  return String(row['id']).replaceAll('-', '');
}

function outcomeOf(row: SqlRow): Outcome {
  return {
    id: idOf(row),
    queue: String(row['queue']),
    finishedAt: Number(row['finished_at']),
    expiresAt: Number(row['expires_at']),
    value: String(decodeStoredBody(row['value'])),
  };
}

function messageOf(row: SqlRow): ClaimedMessage {
  return { ...foundJobOf(row), claim: row['claim'] === null ? null : String(row['claim']) };
}
