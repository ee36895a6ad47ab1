import type { QueuedJob } from '../../contract/index.js';
import {
  ABSENT,
  type Hold,
  ignoreUnreadable,
  Records,
  type RecordView,
  type Report,
} from '../../state/index.js';
import { adoptInOrder, type AdoptionParts } from './adoption.js';
import {
  type Intent,
  INTENT_PREFIXES,
  intentNameOf,
  intentRecordType,
  newIntent,
  pendingPushesOf,
} from './intent-record.js';
import type { KeyView, Offer } from './key-record.js';
import { producerMs } from './next-jobs.js';
import { isPlacedMessage } from './placing.js';

const PAGE_SIZE = 100;

/**
 * The pushes that could not write their key's record. A transaction can only create records, so it leaves an intent, which a
 * rollback undoes. A worker applies it after the commit, and so does everyone who is about to rely on the key.
 */
export class Intents {
  readonly records: Records<Intent>;
  readonly #parts: AdoptionParts;
  /** For each key that a timer is applying, the names of the intents that it finds. */
  readonly #firing = new Map<string, Promise<ReadonlySet<string>>>();

  constructor(parts: Omit<AdoptionParts, 'intentRecords'>) {
    const { connection } = parts;
    this.records = new Records(
      () => connection.state('A job with a unique key'),
      intentRecordType(connection.timers.kind),
    );
    this.#parts = { ...parts, intentRecords: this.records };
    for (const prefix of INTENT_PREFIXES)
      connection.timers.on(prefix, this.records, async (_, view, report) => {
        // Like a row of the outbox, the intent of a transaction is safer here than on a server that evicts jobs.
        if (connection.staging !== null) await connection.eviction.checkBackend();
        await this.#fire(this.records.viewOf(view), report);
      });
  }

  /** Whether a push can leave an intent in its transaction. */
  get arePossible(): boolean {
    const { stateJoinsTransaction, staging, backend } = this.#parts.connection;
    return stateJoinsTransaction && (staging !== null || backend.capabilities.transactionalPush);
  }

  /** The intent of a job that is placed outside a transaction, at the store's time `now`. */
  holdOf(offer: Offer, now: number): Hold {
    const pushedMs = producerMs();
    const intentOf = (place: Intent['place']) => newIntent(offer, pushedMs, place, now);
    const name = intentNameOf(offer.template.body.id);
    return this.records.holdOf(name, ABSENT, intentOf('placed'), intentOf('placing'));
  }

  /** Returns the record of a key, with its committed intents applied. A worker passes the job that it is about to run. */
  async readKey(key: string, delivered?: QueuedJob): Promise<KeyView> {
    const { records } = this.#parts.nextJobs;
    if (delivered === undefined || !isPlacedMessage(this.#parts.connection, delivered)) {
      const [mayHaveAny, view] = await Promise.all([this.#mayHaveAny(key), records.read(key)]);
      if (!mayHaveAny) return view;
    }
    await this.apply(key, delivered);
    return records.read(key);
  }

  /** Applies the committed intents of a key. */
  async applyAll(key: string): Promise<void> {
    if (await this.#mayHaveAny(key)) await this.apply(key);
  }

  /** Applies the committed intents of all keys. Without a lease, the other timers stay due. */
  async applyDue(): Promise<void> {
    const { client, kind } = this.records;
    const seen = new Set<string>();
    for (let hasNew = this.arePossible; hasNew;) {
      const { now, records } = await client.store.claimDue(kind, { limit: PAGE_SIZE * 10, leaseMs: 0 });
      const found = records.filter(
        ({ name }) => INTENT_PREFIXES.some((prefix) => name.startsWith(prefix)) && !seen.has(name),
      );
      for (const { name } of found) seen.add(name);
      await Promise.all(
        found.map((record) => this.#fire(this.records.viewOf({ now, record })).catch(ignoreUnreadable)),
      );
      hasNew = found.length > 0;
    }
  }

  async list(key: string): Promise<RecordView<Intent>[]> {
    const views: RecordView<Intent>[] = [];
    await this.records.forEach(key, (_, view) => views.push(view));
    return views;
  }

  /** Without transactions, only a placed job has an intent. Its push, its delivery or its timer applies that. */
  #mayHaveAny(key: string): Promise<boolean> | false {
    return this.arePossible && this.records.client.mayHaveAny(this.records.kind, key);
  }

  /** The intents of a key are due together, and the timer of the first applies them all. */
  async #fire({ value, record }: RecordView<Intent>, report?: Report): Promise<void> {
    if (record === null || value === null) return;
    const { key } = value;
    while (this.#firing.has(key)) if ((await this.#firing.get(key))?.has(record.name)) return;
    const applying = this.apply(key, undefined, report).finally(() => this.#firing.delete(key));
    this.#firing.set(key, applying);
    await applying;
  }

  /** Like `applyAll()`, for a key that is known to have an intent. Returns the names of the intents that it finds. */
  async apply(key: string, delivered?: QueuedJob, report?: Report): Promise<ReadonlySet<string>> {
    const pushes = pendingPushesOf(await this.list(key), delivered?.id);
    // The producer of a job that is being placed applies its intent afterwards.
    const ready = pushes.slice(0, pushes.findLastIndex(({ state }) => state !== 'placing') + 1);
    await adoptInOrder(this.#parts, ready, { delivered, report });
    return new Set(pushes.map(({ name }) => name));
  }
}
