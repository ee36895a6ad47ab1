import {
  type Finding,
  type InboxRow,
  type InboxTable,
  inboxTableOf,
  InvalidQueueArgumentException,
  ServerRefused,
  settingOf,
  type StoredFailedJob,
} from '../../contract/index.js';
import type { JobDefinition } from '../../jobs/index.js';
import { DEFAULT_CONNECTION, type Feature, inParts, type QueueConnection } from '../../queue/index.js';
import type { WorkerContext, WorkerFeature } from '../../worker/index.js';
import { outboxOf } from '../outbox/index.js';
import { Converter, type ConvertingWorker } from './converter.js';
import { isNotSetUp, visibleInboxOf } from './counts.js';
import { type InboxJob, inboxJobOf } from './inbox-job.js';
import { fitTogether } from './row-memory.js';

const REMOVED_AT_ONCE = 500;

/** Makes each worker of a connection convert the rows of its inbox, or of the inbox next to its outbox. */
export class Inbox implements WorkerFeature {
  readonly #connection: QueueConnection;

  constructor(connection: QueueConnection) {
    this.#connection = connection;
  }

  /** Null unless the option `inbox` is set. */
  get table(): InboxTable | null {
    const table = inboxTableOf((outboxOf(this.#connection) ?? this.#connection).backend);
    return table?.isEnabled ? table : null;
  }

  /** Whether a row with one of the names could be converted now. Rejects while row-level security may hide such a row. */
  async hasRowsFor(names: readonly string[]): Promise<boolean> {
    const { table } = this;
    if (table === null || names.length === 0) return false;
    if ((await table.listNew(names, 1)).rows.length > 0) return true;
    if ((await table.listDue({ names, queues: [], graceMs: 0, limit: 1 })).rows.length > 0) return true;
    const finding = await table.checkRowSecurity();
    if (finding?.level === 'problem') throw refusalOf(finding);
    return false;
  }

  /** Yields the committed rows, except those of another connection's classes. It locks nothing. */
  async *rows(): AsyncIterable<readonly InboxJob[]> {
    const found = visibleInboxOf(this.#connection);
    if (found === null) return;
    try {
      await assertUnrestricted(found.table);
      for await (const page of found.table.read())
        for (const rows of fitTogether(page) ? [page] : page.map((row) => [row]))
          yield rows.flatMap((row) => {
            const definition = this.#definitionOf(row);
            return definition !== null && this.#isElsewhere(definition) ? [] : inboxJobOf(row, definition);
          });
    } catch (error) {
      if (found.option === 'on' || !isNotSetUp(error)) throw error;
    }
  }

  /** Returns the ids of the rows that it deleted. It waits for a worker that is converting one, whose job is then committed. */
  async removeRows(ids: readonly string[]): Promise<string[]> {
    const table = visibleInboxOf(this.#connection)?.table;
    if (table === undefined || ids.length === 0) return [];
    await assertUnrestricted(table);
    const removed: string[] = [];
    for (const part of inParts(ids, { maxCount: REMOVED_AT_ONCE }))
      removed.push(...(await table.remove(part)));
    return removed;
  }

  /** Returns null unless the failed job is a row of the inbox. Its queue is that of the failed job. */
  jobOfFailedRow(stored: StoredFailedJob): InboxJob | null {
    const row = inboxTableOf((outboxOf(this.#connection) ?? this.#connection).backend)?.rowOfFailedJob(
      stored,
    );
    return row ? inboxJobOf(row, this.#definitionOf(row)) : null;
  }

  #definitionOf({ columns }: InboxRow): JobDefinition | null {
    return this.#connection.registry?.().find(columns.name) ?? null;
  }

  #isElsewhere(definition: JobDefinition): boolean {
    try {
      return this.#connectionOf(definition).name !== this.#connection.name;
    } catch {
      // The class's own connection does not see this inbox, so it would never find the row.
      return false;
    }
  }

  inWorker(worker: WorkerContext): Feature {
    this.#warnOfUnreachedInbox(worker.registry.definitions());
    const converter = this.converterFor(worker);
    return converter === null ? {} : { whileFetching: (signal) => converter.run(signal) };
  }

  converterFor(worker: ConvertingWorker): Converter | null {
    const { table } = this;
    // A worker of the BullMQ classes takes any name, so it has no job classes.
    if (table === null || worker.registry.names() === null) return null;
    const rules = {
      holder: this.#connection.databaseConnectionName,
      registry: worker.registry,
      graceMs: Math.ceil(worker.options.schemaGraceSeconds * 1_000),
      connectionOf: (definition: JobDefinition) => this.#connectionOf(definition),
      warnOnce: (message: string) => this.#connection.warnOnce(message),
    };
    return new Converter(table, rules, worker);
  }

  /** If no job belongs to a connection that an inbox reaches, no worker is likely to read that inbox. */
  #warnOfUnreachedInbox(jobs: readonly JobDefinition[]): void {
    const own = this.#connection;
    const used = new Set([own.name, ...jobs.map(({ connection }) => connection ?? DEFAULT_CONNECTION)]);
    const reached = own.linkedConnections
      .filter(({ name }) => used.has(name))
      .map((each) => each.databaseConnectionName);
    for (const { name, backend } of own.linkedConnections) {
      if (!inboxTableOf(backend)?.isEnabled || reached.includes(name)) continue;
      own.warnOnce(
        `The workers of ${own.description} do not read the inbox of "${name}". If its rows are meant for them, set ` +
          `${settingOf(own.backend, 'outbox', name)}.`,
      );
    }
  }

  /** A job that names no connection goes to the default one if the inbox reaches that, and otherwise stays in its database. */
  #connectionOf({ connection: declared }: JobDefinition): QueueConnection {
    const { databaseConnectionName: holder, linkedConnections } = this.#connection;
    const reachable = (name: string): QueueConnection | undefined =>
      linkedConnections.find((each) => each.name === name && each.databaseConnectionName === holder);
    const found =
      declared === null ? (reachable(DEFAULT_CONNECTION) ?? reachable(holder)) : reachable(declared);
    if (found !== undefined) return found;
    const { backend } = linkedConnections.find(({ name }) => name === declared) ?? this.#connection;
    throw new InvalidQueueArgumentException(
      `name belongs to a job of the connection "${declared}", which this inbox cannot reach. For that connection, set ` +
        `${settingOf(backend, 'outbox', holder)}.`,
    );
  }
}

/** A row that a policy hides, or does not let this user lock, would look like one that is gone. */
async function assertUnrestricted(table: InboxTable): Promise<void> {
  const finding = await table.checkRowSecurity();
  if (finding !== null && finding.level !== 'ok') throw refusalOf(finding);
}

function refusalOf({ message, mend }: Finding): Error {
  return new ServerRefused(`The ${message}. To fix it, ${mend}.`);
}
