import {
  encodeEnvelope,
  failedStore,
  InvalidQueueArgumentException,
  type JobBody,
  type JoiningStateStore,
  type NewJob,
  ServerRefused,
  type StoreOptions,
  type StoreOutcome,
  UnserializableJobException,
} from '../../contract/index.js';
import { sleep } from '../../internal/time.js';
import { ignoreOutage, type OnDuplicate, type PushOutcome, type QueueConnection } from '../../queue/index.js';
import { type JobTemplate, MAX_TEMPLATE_BYTES, type Records } from '../../state/index.js';
import type { StatusView, Tracker } from '../tracking/index.js';
import { hasEnded, type Holder, type Holders, isLeftOver } from './holders.js';
import type { Intents } from './intents.js';
import { isWanted, keyOf } from './key-record.js';
import type { KeyOutcome, NextJobs, Offer } from './next-jobs.js';

/** A dropped push looks at the holder, unless this many have done so within a second. */
const LOOKUPS_PER_SECOND = 100;
/** How often a push is repeated because the holder was gone when it was looked up. */
const MAX_TRIES = 20;
/** The longest of the doubling waits for the ack of a holder that has an outcome. */
const LONGEST_SETTLE_WAIT_MS = 256;

const DUPLICATE: KeyOutcome = { status: 'duplicate' };

interface Entry {
  readonly job: NewJob;
  readonly key: string | null;
  readonly onDuplicate: OnDuplicate;
  outcome?: KeyOutcome | undefined;
}

export interface KeyParts {
  readonly connection: QueueConnection;
  readonly tracker: Tracker;
  readonly holders: Holders;
  readonly nextJobs: NextJobs;
  readonly intents: Intents;
}

/** Stores the jobs of a call that has a unique key, and decides what becomes of each duplicate. */
export class KeyedPushes {
  readonly #parts: KeyParts;
  #lookups = { second: 0, count: 0 };

  constructor(parts: KeyParts) {
    this.#parts = parts;
  }

  /** `policies` has the `onDuplicate` of each job. It defaults to `drop`. */
  async store(
    jobs: readonly NewJob[],
    options?: StoreOptions,
    policies: readonly OnDuplicate[] = [],
  ): Promise<readonly PushOutcome[]> {
    const entries = jobs.map((job, index): Entry => ({
      job,
      key: keyOf(job),
      onDuplicate: policies[index] ?? 'drop',
    }));
    const transaction = options?.transaction;
    const error = this.#problemOf(entries, transaction);
    if (error) return jobs.map(() => ({ status: 'refused', error }));
    // Once a key has a job in its record, the later entries with that key must see that job.
    const inRecord = new Set<string | null>();
    const [direct, offered]: [Entry[], Entry[]] = [[], []];
    for (const entry of entries) {
      const { key, onDuplicate } = entry;
      const isOffered =
        onDuplicate === 'replace' ||
        (key !== null &&
          transaction === undefined &&
          (this.#parts.holders.areInStateStore || inRecord.has(key) || hasSteps(entry)));
      if (isOffered) inRecord.add(key);
      (isOffered ? offered : direct).push(entry);
    }
    const failure = await this.#storeDirectly(direct, options);
    if (failure === undefined) await this.#offer(offered, transaction);
    else for (const entry of offered) entry.outcome = { status: 'refused', error: failure };
    return entries.map((entry) => this.#outcomeOf(entry));
  }

  #problemOf(entries: readonly Entry[], transaction: unknown): Error | null {
    const { connection, holders, intents } = this.#parts;
    const has = (policy: OnDuplicate): boolean => entries.some(({ onDuplicate }) => onDuplicate === policy);
    const isStaged = connection.staging?.takes(
      holders.areInStateStore ? [] : entries.map(jobOf),
      transaction,
    );
    if (has('join') && isStaged) {
      return new InvalidQueueArgumentException(
        "onDuplicate: 'join' cannot go through the outbox, which does not know who has the key. Nothing was stored. " +
          'Push the job after the commit.',
      );
    }
    if (has('replace') && transaction !== undefined && !intents.arePossible) {
      return new InvalidQueueArgumentException(
        `onDuplicate: 'replace' needs the state store in the transaction's database, but that of ${connection.description} ` +
          'is not. Nothing was stored. Set `stateStore` to the SQL connection of that database, or push after the commit.',
      );
    }
    if (entries.some(hasSteps)) holders.assertFindable('A uniqueKey on a job with steps');
    const waiting = entries.filter(
      (each) => each.onDuplicate === 'replace' || (each.key && holders.areInStateStore),
    );
    if (waiting.length === 0) return null;
    return sizeProblemOf(waiting.map(jobOf)) ?? connection.backend.checkJobs?.(waiting.map(jobOf)) ?? null;
  }

  /** Stores the entries in one request, as a call without keys would. Returns the error if that stored none. */
  async #storeDirectly(entries: readonly Entry[], options?: StoreOptions): Promise<Error | undefined> {
    const { connection, nextJobs, intents } = this.#parts;
    const transaction = options?.transaction;
    const joinNext = async (entry: Entry): Promise<void> => {
      await intents.applyAll(entry.key as string);
      const holder = await nextJobs.waitingIn((await nextJobs.records.read(entry.key as string)).value);
      if (holder !== null) entry.outcome = { status: 'duplicate', holder };
    };
    const joining = entries.filter(({ onDuplicate }) => onDuplicate === 'join');
    // Between two holders the key is free in the backend, although a job waits for it.
    if (joining.length > 0 && connection.hasStateStore && transaction === undefined)
      await Promise.all(joining.map((entry) => joinNext(entry).catch(ignoreOutage)));
    for (const entry of entries.filter(hasSteps)) entry.outcome = await this.#ifParked(entry, transaction);
    const sent = entries.filter(({ outcome }) => outcome === undefined);
    const outcomes = sent.length === 0 ? [] : await connection.send(sent.map(jobOf), options);
    if (outcomes.length < sent.length)
      throw new TypeError("The backend's store() returned too few outcomes.");
    for (const [index, entry] of sent.entries()) entry.outcome = outcomes[index];
    if (outcomes.some(({ status }) => status === 'duplicate')) await this.#resolveDuplicates(sent, options);
    const [first] = outcomes;
    return first?.status === 'refused' && outcomes.every(({ status }) => status === 'refused')
      ? first.error
      : undefined;
  }

  /** A job that waits between its steps has its key, although the backend does not know that. */
  async #ifParked({ key }: Entry, transaction: unknown): Promise<KeyOutcome | undefined> {
    const { connection, tracker, holders, nextJobs } = this.#parts;
    if (connection.staging !== null) return undefined;
    const { value: state } = await readDuring(nextJobs.records, key as string, transaction);
    const active =
      state && (await holders.inRecord(state, (id) => readDuring(tracker.records, id, transaction)));
    const holder = active?.findLast((each) => !hasEnded(each) && !each.hasExpired);
    return holder && { status: 'duplicate', holder };
  }

  /** The statements of a transaction go one at a time. */
  async #resolveDuplicates(entries: readonly Entry[], options?: StoreOptions): Promise<void> {
    const seen = new Set<string | null>();
    const resolving: Promise<unknown>[] = [];
    for (const entry of entries) {
      const isRepeated = seen.has(entry.key);
      seen.add(entry.key);
      if (entry.outcome?.status !== 'duplicate') continue;
      const outcome =
        entry.onDuplicate === 'join' ? this.#join(entry, options) : this.#drop(entry, isRepeated, options);
      resolving.push(outcome.then((each) => (entry.outcome = each)));
      if (options?.transaction !== undefined) await resolving.pop();
    }
    await Promise.all(resolving);
  }

  /**
   * A status shows its outcome a moment before the ack frees the key. A push that has seen that outcome is not dropped, unless
   * it repeats a key of the same call.
   */
  async #drop(entry: Entry, isRepeated: boolean, options?: StoreOptions): Promise<KeyOutcome> {
    const { connection, holders } = this.#parts;
    const { job, key } = entry;
    if (holders.backend === null || !this.#mayLookUp()) return DUPLICATE;
    if (options?.transaction !== undefined) {
      // The transaction may hold the only connection, so the push does not wait for the warning.
      holders.inBackend(key as string).then(
        (holder) => holder && this.#warn(entry, holder),
        () => undefined,
      );
      return DUPLICATE;
    }
    for (let waitMs = 1; waitMs <= LONGEST_SETTLE_WAIT_MS; waitMs *= 2) {
      const holder = await holders.inBackend(key as string).catch(() => undefined);
      if (holder === undefined || holder?.id === job.id || (isRepeated && holder === null)) break;
      const isEvicted =
        holder !== null && isLeftOver(holder) && (await holders.evict(holder).catch(() => false));
      if (holder !== null && !isEvicted) {
        if (isRepeated || !hasEnded(holder) || holder.status?.value?.state === 'cancelled')
          return { status: 'duplicate', holder };
        await sleep(waitMs);
      }
      const [outcome] = (await connection.send([job], options)) as [StoreOutcome];
      if (outcome.status !== 'duplicate') return outcome;
    }
    return DUPLICATE;
  }

  /** A holder that has ended cannot be joined, so the job waits for its key. */
  async #join(entry: Entry, options?: StoreOptions): Promise<KeyOutcome> {
    const { connection, tracker, holders, nextJobs } = this.#parts;
    const key = entry.key as string;
    const transaction = options?.transaction;
    const readStatus = (id: string) => readDuring(tracker.records, id, transaction);
    try {
      for (let tries = 0; tries < MAX_TRIES; tries += 1) {
        const holder = await holders.inBackend(key, readStatus, transaction);
        const state = connection.hasStateStore ? await readDuring(nextJobs.records, key, transaction) : null;
        const joined = (await nextJobs.waitingIn(state?.value ?? null, readStatus)) ?? holder;
        if (joined !== null && !hasEnded(joined)) return { status: 'duplicate', holder: joined };
        if (joined !== null) return await this.#follow(entry, transaction);
        const [outcome] = (await connection.send([entry.job], options)) as [StoreOutcome];
        if (outcome.status !== 'duplicate') return outcome;
      }
      throw new ServerRefused(
        'The job that has the unique key could not be found. Nothing was stored. Push the job again.',
      );
    } catch (error) {
      return failedStore(error);
    }
  }

  async #follow(entry: Entry, transaction: unknown): Promise<KeyOutcome> {
    const error = sizeProblemOf([entry.job]);
    if (error) return { status: 'refused', error };
    if (transaction !== undefined && !this.#parts.intents.arePossible) {
      throw new ServerRefused(
        'The job that has the unique key is ending, so it cannot be joined. Nothing was stored. Push the job again, or ' +
          "set `stateStore` to the SQL connection of the transaction's database.",
      );
    }
    await this.#offer([entry], transaction);
    return entry.outcome as KeyOutcome;
  }

  async #offer(entries: readonly Entry[], transaction: unknown): Promise<void> {
    const { holders, nextJobs, intents } = this.#parts;
    if (transaction !== undefined) {
      const outcome = await intents
        .create(entries.map(offerOf), transaction)
        .then(() => APPLIED, failedStore);
      for (const entry of entries) entry.outcome = outcome;
      return;
    }
    // The entries of one key are decided one after another, and all look at the same holder.
    const statuses = new Map<string, Promise<StatusView>>();
    const read = (id: string): Promise<StatusView> => {
      const status = statuses.get(id) ?? holders.readStatus(id);
      statuses.set(id, status);
      return status;
    };
    // A committed replacement has the key before any of these entries.
    const asking = new Set(
      entries.filter(({ onDuplicate }) => onDuplicate !== 'replace').map(({ key }) => key as string),
    );
    await Promise.all([...asking].map((key) => intents.applyAll(key).catch(ignoreOutage)));
    await Promise.all(
      entries.map(async (entry) => {
        entry.outcome = await nextJobs.push(offerOf(entry), read).catch(failedStore);
      }),
    );
  }

  #outcomeOf(entry: Entry): PushOutcome {
    const { outcome = DUPLICATE } = entry;
    if (outcome.holder === undefined) return outcome;
    this.#warn(entry, outcome.holder);
    return entry.onDuplicate === 'join' ? { status: 'duplicate', joinedId: outcome.holder.id } : DUPLICATE;
  }

  #warn({ job, onDuplicate }: Entry, holder: Holder): void {
    const { connection, holders } = this.#parts;
    const { class: name, track } = JSON.parse(job.body) as JobBody;
    holders.warnOfOtherClass(job.queue, name, holder, onDuplicate === 'join' ? 'joined' : 'dropped');
    if (onDuplicate !== 'join' || !isWanted(track) || holder.isTracked) return;
    connection.warnOnce(
      `A tracked push of ${name} joined a job that is not tracked, so its id has no status and no result. Track every ` +
        'job that has this key.',
    );
  }

  #mayLookUp(): boolean {
    const second = Math.floor(performance.now() / 1_000);
    if (second !== this.#lookups.second) this.#lookups = { second, count: 0 };
    return (this.#lookups.count += 1) <= LOOKUPS_PER_SECOND;
  }
}

const APPLIED: KeyOutcome = { status: 'applied' };

/** The search saves other jobs the parsing. */
function hasSteps({ job: { body }, key }: Entry): boolean {
  return key !== null && body.includes('"steps":{') && (JSON.parse(body) as JobBody).steps !== undefined;
}

function jobOf({ job }: Entry): NewJob {
  return job;
}

function offerOf({ job, key, onDuplicate }: Entry): Offer {
  return { key: key as string, template: trackedTemplateOf(job), onDuplicate };
}

/** A job that waits in a record needs a status, so that it can be cancelled and is not pushed again after it has run. */
function trackedTemplateOf({ queue, header, body, delaySeconds }: NewJob): JobTemplate {
  const fields = JSON.parse(body) as JobBody;
  if (fields.track !== undefined) return { queue, header, body: fields, delaySeconds };
  const tracked = encodeEnvelope({ ...fields, track: { isTemporary: true } }, header);
  return { queue, header: tracked.header, body: JSON.parse(tracked.body) as JobBody, delaySeconds };
}

function sizeProblemOf(jobs: readonly NewJob[]): Error | null {
  const large = jobs.find(({ body }) => Buffer.byteLength(body) > MAX_TEMPLATE_BYTES);
  if (large === undefined) return null;
  return new UnserializableJobException(
    `Job ${(JSON.parse(large.body) as JobBody).class} has ${Buffer.byteLength(large.body)} bytes, but the limit for a job ` +
      `that waits for its unique key in the state store is ${MAX_TEMPLATE_BYTES}. Nothing was stored. Store large data ` +
      'elsewhere and pass a reference.',
  );
}

/** Reads a record while the caller may be waiting in a transaction. */
async function readDuring<Value>(records: Records<Value>, id: string, transaction: unknown) {
  const store: JoiningStateStore = records.client.store;
  if (transaction === undefined || store.readDuring === undefined) return records.read(id);
  const {
    now,
    records: [record = null],
  } = await store.readDuring(transaction, records.kind, [records.nameOf(id)]);
  return records.viewOf({ now, record });
}
