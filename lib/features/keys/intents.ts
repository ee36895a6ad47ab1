import type { QueueConnection } from '../../queue/index.js';
import { assertWritten, Records, type RecordView, type Report } from '../../state/index.js';
import { type Intent, INTENT_PREFIX, intentRecordType } from './intent-record.js';
import type { KeyView, Offer } from './key-record.js';
import { type NextJobs, producerMs } from './next-jobs.js';

const PAGE_SIZE = 100;

/**
 * The pushes that join or replace in a transaction. A transaction can only create records, so it leaves an intent, which a
 * rollback undoes. A worker applies it after the commit, and so does everyone who is about to rely on the key.
 */
export class Intents {
  readonly #records: Records<Intent>;
  readonly #connection: QueueConnection;
  readonly #nextJobs: NextJobs;

  constructor(connection: QueueConnection, nextJobs: NextJobs) {
    this.#connection = connection;
    this.#nextJobs = nextJobs;
    this.#records = new Records(
      () => connection.state('A job with a unique key'),
      intentRecordType(connection.timers.kind),
    );
    connection.timers.on(INTENT_PREFIX, (id, view, report) =>
      this.#apply(id, this.#records.viewOf(view), report),
    );
  }

  /** Whether a push can leave an intent in its transaction. */
  get arePossible(): boolean {
    const { stateJoinsTransaction, staging, backend } = this.#connection;
    return stateJoinsTransaction && (staging !== null || backend.capabilities.transactionalPush);
  }

  async create(offers: readonly Offer[], transaction: unknown): Promise<void> {
    const writes = offers.map(({ key, template, onDuplicate }) => {
      const intent = {
        key,
        template,
        replaces: onDuplicate === 'replace',
        drops: onDuplicate === 'drop',
        producerMs: producerMs(),
      };
      return this.#records.creationOf(template.body.id, intent);
    });
    if (writes.length > 0) assertWritten(await this.#records.client.store.write(writes, { transaction }));
  }

  /** Returns the record of a key, with its committed intents applied. */
  async readKey(key: string): Promise<KeyView> {
    const [view, hadAny] = await Promise.all([this.#nextJobs.records.read(key), this.applyAll(key)]);
    return hadAny ? this.#nextJobs.records.read(key) : view;
  }

  /** Applies the committed intents of a key. Returns whether it had any. */
  async applyAll(key: string): Promise<boolean> {
    if (!this.arePossible || !(await this.#records.client.mayHaveAny(this.#records.kind, key))) return false;
    let hadAny = false;
    for (let cursor: string | null | undefined; cursor !== null;) {
      const page = await this.#records.list(key, PAGE_SIZE, cursor);
      await Promise.all(page.views.map((view) => this.#apply(view.id, view)));
      hadAny ||= page.views.length > 0;
      cursor = page.cursor;
    }
    return hadAny;
  }

  /** Applies the committed intents of all keys. Without a lease, the other timers stay due. */
  async applyDue(): Promise<void> {
    const { client, kind } = this.#records;
    const seen = new Set<string>();
    for (let hasNew = this.arePossible; hasNew;) {
      const { now, records } = await client.store.claimDue(kind, { limit: PAGE_SIZE * 10, leaseMs: 0 });
      const found = records.filter(({ name }) => name.startsWith(INTENT_PREFIX) && !seen.has(name));
      for (const { name } of found) seen.add(name);
      await Promise.all(
        found.map((record) =>
          this.#apply(record.name.slice(INTENT_PREFIX.length), this.#records.viewOf({ now, record })),
        ),
      );
      hasNew = found.length > 0;
    }
  }

  /** It is safe to repeat, and in any order. */
  async #apply(id: string, { value, record }: RecordView<Intent>, report?: Report): Promise<void> {
    if (record === null) return;
    if (value === null) return this.#records.deleteIf(id, record.version);
    const { key, template, replaces } = value;
    const order = [record.updatedAt, value.producerMs] as const;
    const written = await this.#nextJobs.write({
      key,
      template,
      onDuplicate: replaces ? 'replace' : 'join',
      order,
    });
    // The caller has this job's id, so it cannot join a job that came first. It gets its turn later.
    if ('holder' in written && !value.drops) return;
    if ('holder' in written) await this.#nextJobs.cancel({ template });
    await this.#records.deleteIf(id, record.version);
    if ('view' in written && written.view !== null) await this.#nextJobs.advance(key, written.view, report);
  }
}
