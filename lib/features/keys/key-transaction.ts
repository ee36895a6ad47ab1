import {
  failedWrite,
  type FindOptions,
  type JobBody,
  type JoiningBackend,
  type JoiningStateStore,
  type QueueBackend,
  ServerRefused,
} from '../../contract/index.js';
import { Batcher, Batchers } from '../../internal/batcher.js';
import { ignoreOutage, isForbidden } from '../../queue/index.js';
import { assertWritten, type RecordView, type StateView } from '../../state/index.js';
import { holderOf } from './holders.js';
import { type Intent, intentNameOf, newIntent, type PendingPush, pendingPushesOf } from './intent-record.js';
import { hasSteps, type KeyedEntry, type KeyParts, offerOf, statusCreationOf } from './key-entries.js';
import { type KeyView, overtakerOf, UNUSED_KEY } from './key-record.js';
import { type KeyOutcome, producerMs } from './next-jobs.js';
import { type Contenders, type Holder, isContested, ownerOf, type Read, type Reader } from './ownership.js';

/** This many keys fit into the smallest packet of MySQL. */
const IN_ONE_STATEMENT = { overlap: 'never', maxCount: 100 } as const;
const MAX_REMEMBERED_KEYS = 10_000;

/**
 * The last intent of each key that was created through an object. Other connections cannot see it before the commit. It is only
 * a reason to ask, because the object may stand for another transaction by now.
 */
const intentsCreatedBy = new WeakMap<object, Map<string, Holder>>();

/** A key's record, and the intents that were committed before it was read. */
export type KeyWithIntents = KeyView & { readonly pending?: readonly PendingPush[] };

/**
 * The keys, as one push in the application's transaction sees them. It can neither apply intents nor make its commit depend on a
 * record. So it reads in the order in which a job moves: from an intent to `next`, to the backend, and to `sent`.
 */
export class KeyTransaction implements Reader {
  readonly backend: QueueBackend;
  readonly #parts: KeyParts;
  readonly #transaction: unknown;
  readonly #during: FindOptions;

  readonly #reads = new Batchers<string, StateView>((kind) => ({
    overlap: 'never',
    maxCount: 1_000,
    send: async (names) => {
      const store = this.#store;
      const { now, records } = await (store.readDuring?.(this.#transaction, kind, names) ??
        store.read(kind, names));
      return records.map((record) => ({ now, record }));
    },
  }));

  readonly #intentsOfKeys = new Batcher<string, RecordView<Intent>[]>({
    ...IN_ONE_STATEMENT,
    send: async (keys) => {
      const { intents } = this.#parts;
      const found = await this.#store.listDuring?.(this.#transaction, intents.records.kind, keys);
      if (found === undefined) return Promise.all(keys.map((key) => intents.list(key)));
      const views = found.map((view) => intents.records.viewOf(view));
      return keys.map((key) => views.filter(({ value }) => value?.key === key));
    },
  });

  readonly #isOwnIntent = new Batcher<string, boolean>({
    ...IN_ONE_STATEMENT,
    send: async (names) => {
      const { records } = this.#parts.intents;
      const own = new Set(await this.#store.findUncommitted?.(this.#transaction, records.kind, names));
      return names.map((name) => own.has(name));
    },
  });

  constructor(parts: KeyParts, transaction: unknown) {
    this.#parts = parts;
    this.#transaction = transaction;
    this.#during = { during: transaction };
    const backend: JoiningBackend = parts.connection.backend;
    const lookups = backend.lookupsDuring?.(transaction);
    this.backend = lookups ? Object.assign(Object.create(backend) as QueueBackend, lookups) : backend;
  }

  get #store(): JoiningStateStore {
    return this.#parts.nextJobs.records.client.store;
  }

  /** Reads while the caller waits in its transaction, whose statements go one at a time. */
  readonly read: Read = async (records, id) =>
    records.readableViewOf(await this.#reads.of(records.kind).add(records.nameOf(id)));

  async readKey(key: string): Promise<KeyWithIntents> {
    const { intents, nextJobs } = this.#parts;
    const pending = intents.arePossible ? pendingPushesOf(await this.#intentsOfKeys.add(key)) : [];
    return { ...(await this.read(nextJobs.records, key)), pending };
  }

  /** Like `contendersOf()`, but a key that cannot be read counts as free. The worker that applies the intent looks again. */
  async readableContendersOf(entry: KeyedEntry): Promise<Contenders> {
    const reading = this.readKey(entry.key as string).then((view) => this.contendersOf(entry, view));
    return (await reading.catch(ignoreUnlessAborted)) ?? {};
  }

  /** Returns the jobs that would be in the way of an entry if all intents were applied. */
  async contendersOf(entry: KeyedEntry, { value, now, pending = [] }: KeyWithIntents): Promise<Contenders> {
    const { holders } = this.#parts;
    const key = entry.key as string;
    const replacement = pending.findLast(
      ({ onDuplicate, order }) =>
        onDuplicate === 'replace' && overtakerOf(value ?? UNUSED_KEY, order, now) === null,
    );
    const incoming =
      (await this.#ownIntentOf(key)) ?? (await this.#firstLiveOf(replacement ? [replacement] : []));
    if (incoming !== null) return { next: incoming };

    const recorded = await holders.inRecord(value, this.read);
    // The insert finds a job without steps for as long as that job has the key.
    const isLeftToInsert =
      entry.onDuplicate !== 'replace' &&
      pending.length === 0 &&
      !isContested(recorded) &&
      !hasSteps(entry) &&
      !entry.asksBackendFirst;
    if (isLeftToInsert || ownerOf(recorded, entry.onDuplicate) !== null) return recorded;

    const queued = await holders.inBackendIfPermitted(key, this.read, this.#during);
    const found = { ...(await this.#inRecord(key)), queued };
    if (ownerOf(found, entry.onDuplicate) !== null) return found;
    return { ...found, next: (await this.#firstLiveOf(pending)) ?? found.next };
  }

  async createIntents(entries: readonly KeyedEntry[]): Promise<void> {
    if (entries.length === 0) return;
    const { records } = this.#parts.intents;
    const intents = entries.map((entry) =>
      newIntent(offerOf(entry), producerMs(), entry.isPlaced ? 'placed' : undefined),
    );
    const writes = intents.map((intent) => records.creationOf(intentNameOf(intent.template.body.id), intent));
    // A placed job has its key only with a status. Tracking creates that of any other job after the push.
    const statuses = entries
      .filter(({ isPlaced, job }) => isPlaced && (JSON.parse(job.body) as JobBody).track === undefined)
      .map((entry) => statusCreationOf(this.#parts, entry));
    assertWritten(await this.#store.write([...writes, ...statuses], { transaction: this.#transaction }));
    const known = intentsCreatedBy.get(Object(this.#transaction));
    const created =
      known !== undefined && known.size < MAX_REMEMBERED_KEYS ? known : new Map<string, Holder>();
    for (const { key, template } of intents) created.set(key, holderOf(template.body));
    intentsCreatedBy.set(Object(this.#transaction), created);
  }

  /**
   * Returns the outcome of an entry that the backend has stored. Between the lookup and the insert, another job may have taken
   * the key and parked. No further one can while this transaction holds the key, so one more read settles it.
   */
  async confirm({ job, key, onDuplicate }: KeyedEntry): Promise<KeyOutcome> {
    const backend: JoiningBackend = this.#parts.connection.backend;
    if (backend.removeUncommitted === undefined) return { status: 'applied' };
    try {
      const found = await this.#inRecord(key as string).catch(ignoreUnlessAborted);
      const holder = ownerOf(found ?? {}, onDuplicate);
      if (holder === null) return { status: 'applied' };
      await backend.removeUncommitted(this.#transaction, job);
      return { status: 'duplicate', holder };
    } catch (error) {
      // Without the permission to delete it, the job stays, and runs after the other.
      return isForbidden(error) ? { status: 'applied' } : failedWrite(error);
    }
  }

  async #inRecord(key: string) {
    const { holders, nextJobs } = this.#parts;
    return holders.inRecord((await this.read(nextJobs.records, key)).value, this.read);
  }

  async #ownIntentOf(key: string): Promise<Holder | null> {
    const holder = intentsCreatedBy.get(Object(this.#transaction))?.get(key);
    return holder !== undefined && (await this.#isOwnIntent.add(intentNameOf(holder.id))) ? holder : null;
  }

  async #firstLiveOf(pushes: readonly PendingPush[]): Promise<Holder | null> {
    for (const { template } of pushes) {
      const next = await this.#parts.holders.waiting({ template, dueAt: 0 }, this.read);
      if (ownerOf({ next }, 'join') !== null) return next;
    }
    return null;
  }
}

function ignoreUnlessAborted(error: unknown): undefined {
  if (error instanceof ServerRefused && error.abortsTransaction) throw error;
  ignoreOutage(error);
}
