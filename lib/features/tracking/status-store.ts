// The state store as a connection sees it. The status of a lazy job reads and changes like any other record here, so no other
// code needs to know where it is. `lazy-status.ts` has the stored forms, and `success-lists.ts` the lists.
import {
  type BuiltInBackend,
  type BuiltInStateStore,
  type ClaimedMessage,
  failedWrite,
  FIRST_DELIVERY_SERIAL,
  type Mark,
  mayBeLazy,
  type Outcome,
  type QueuedJob,
  type StateOutcome,
  type StateQuery,
  type StateRecord,
  type StateSnapshot,
  type StateStore,
  type StateWrite,
} from '../../contract/index.js';
import { Batchers } from '../../internal/batcher.js';
import { withMembers } from '../../internal/bind-members.js';
import { isDerived, messageVersion, originOf, withStoredVersions } from '../../state/index.js';
import { type JobRecord, STATUS_KIND, trackedJobOf, UNSETTLED_KIND } from './job-record.js';
import { statusOfMessage } from './lazy-status.js';
import { recordOfOutcome, SuccessLists, type SuccessSources } from './success-lists.js';

type Found = StateRecord | null | 'unchanged';
type NamedQuery = Extract<StateQuery, { name: string }>;
type KnownMessage = Mark & { readonly query: StateQuery };

/** With so many, one more request costs less than transferring and decoding their messages in each poll. */
const MANY_WAITERS = 20;

export interface StatusSources extends SuccessSources {
  readonly backend: BuiltInBackend;
  /** Returns the status of a job before its first delivery. */
  freshStatusOf(job: QueuedJob): JobRecord;
}

export function withLazyStatuses(sources: StatusSources): StateStore {
  const statuses = new LazyStatuses(sources);
  return withMembers(sources.store, {
    ...new SuccessLists(sources).methods(),
    lookUp: (queries) => statuses.lookUp(queries),
    read: (kind, names) => statuses.read(kind, names),
    write: (writes, options) =>
      options?.transaction === undefined && writes.some(isOfLazyJob)
        ? statuses.write(writes)
        : sources.store.write(writes, options),
  } satisfies Partial<BuiltInStateStore>);
}

function isOfLazyJob(query: StateQuery | StateWrite): query is NamedQuery | StateWrite {
  return query.kind === STATUS_KIND && 'name' in query && mayBeLazy(query.name);
}

/** Returns the message from which the caller's last status was derived. */
function knownMessageOf(query: StateQuery): KnownMessage | undefined {
  const origin = 'name' in query ? originOf(query.knownVersion) : undefined;
  if (origin === undefined || origin.type === 'outcome' || origin.type === 'leased') return undefined;
  return { query, id: (query as NamedQuery).name, queue: origin.queue, serial: origin.serial };
}

const nameOf = ({ name }: NamedQuery): string => name;

class LazyStatuses {
  readonly #sources: StatusSources;
  readonly #removals = new Batchers<string, void>((queue) => ({
    send: async (ids) => (await this.#sources.outcomes.remove(queue, ids), ids.map(() => undefined)),
  }));

  constructor(sources: StatusSources) {
    this.#sources = sources;
  }

  read(kind: string, names: readonly string[]): ReturnType<StateStore['read']> {
    const queries = names.map((name) => ({ kind, name }));
    if (!queries.some(isOfLazyJob)) return this.#sources.store.read(kind, names);
    return this.lookUp(queries) as ReturnType<StateStore['read']>;
  }

  lookUp(queries: readonly StateQuery[]): Promise<StateSnapshot<Found>> {
    const messages = queries.map(knownMessageOf).filter((message) => message !== undefined);
    return messages.length < MANY_WAITERS ? this.#lookUp(queries) : this.#lookUpChanged(queries, messages);
  }

  /** A waiting message gets another serial with its record, so the same serial means the same status. */
  async #lookUpChanged(
    queries: readonly StateQuery[],
    messages: readonly KnownMessage[],
  ): Promise<StateSnapshot<Found>> {
    const stillWait = await this.#sources.outcomes.stillWait(messages);
    const unchanged = new Set(messages.filter((_, index) => stillWait[index]).map(({ query }) => query));
    const { now, records } = await this.#lookUp(queries.filter((query) => !unchanged.has(query)));
    const others = records.values();
    return {
      now,
      records: queries.map((query) => (unchanged.has(query) ? 'unchanged' : (others.next().value ?? null))),
    };
  }

  #lookUp(queries: readonly StateQuery[]): Promise<StateSnapshot<Found>> {
    return queries.some(isOfLazyJob) ? this.#lookUpLazy(queries) : this.#sources.store.lookUp(queries);
  }

  async #lookUpLazy(queries: readonly StateQuery[]): Promise<StateSnapshot<Found>> {
    const { store, outcomes } = this.#sources;
    const lazy = queries.filter((query): query is NamedQuery => isOfLazyJob(query));
    // Jobs that had no record at the last read probably still have none, so their two requests are sent at once.
    const [stored, early] = await Promise.all([
      store.lookUp(queries.map(withoutDerivedVersion)),
      lazy.every(({ knownVersion }) => isDerived(knownVersion)) ? outcomes.find(lazy.map(nameOf)) : undefined,
    ]);
    const absent = new Set(queries.filter((_, index) => stored.records[index] === null));
    const missing = lazy.filter((query) => absent.has(query));
    if (missing.length === 0) return stored;
    const ids = missing.map(nameOf);
    const found = early && missing.length === lazy.length ? early : await outcomes.find(ids);
    const { now, records } = await this.#withoutRecords(ids, found);
    const derived = new Map<StateQuery, Found>(
      missing.map((query, index) => [query, records[index] ?? null]),
    );
    return {
      now,
      records: queries.map((query, index) => stored.records[index] ?? derived.get(query) ?? null),
    };
  }

  /** Returns the statuses of jobs that had no record a moment ago. */
  async #withoutRecords(
    ids: readonly string[],
    { now, records: found }: StateSnapshot<Outcome | ClaimedMessage | null>,
  ): Promise<StateSnapshot<Found>> {
    const records: Found[] = found.map((each) => this.#recordOf(each, now));
    // A job gets its record before its message changes or goes. So after a second look, no job can have slipped through.
    const open = [...ids.entries()].filter(([index]) => !isUntouched(found[index]));
    if (open.length === 0) return { now, records };
    const again = await this.#sources.store.lookUp(
      open.flatMap(([, name]) => [STATUS_KIND, UNSETTLED_KIND].map((kind) => ({ kind, name }))),
    );
    for (const [at, [index]] of open.entries()) {
      // With a copy of its outcome, the job has ended, and the history has dropped it before its message was settled.
      const [record, copy] = again.records.slice(2 * at, 2 * at + 2);
      if (record ?? copy) records[index] = record ?? null;
    }
    return { now: again.now, records };
  }

  #recordOf(found: Outcome | ClaimedMessage | null | undefined, now: number): StateRecord | null {
    if (!found) return null;
    if ('value' in found) return found.expiresAt > now ? recordOfOutcome(found) : null;
    const job = trackedJobOf(found);
    if (job?.body.track === undefined) return null;
    const status = statusOfMessage(found, job, this.#sources.freshStatusOf(job), now);
    const { serial } = job.header;
    const version = messageVersion(job.queue, serial, !found.claim && serial <= FIRST_DELIVERY_SERIAL);
    return { name: job.id, version, value: JSON.stringify(status), updatedAt: now };
  }

  async write(writes: readonly StateWrite[]): Promise<readonly StateOutcome[]> {
    const isDirect = ({ ifVersion }: StateWrite) => !isDerived(ifVersion);
    const direct = writes.filter(isDirect);
    const [sent, others] = await Promise.all([
      direct.length === 0 ? [] : this.#sources.store.write(direct),
      Promise.all(writes.filter((write) => !isDirect(write)).map((write) => this.#replace(write))),
    ]);
    const [ofDirect, ofOthers] = [sent.values(), others.values()];
    const results = writes.map(
      (write) => (isDirect(write) ? ofDirect : ofOthers).next().value as StateOutcome,
    );
    return this.#withCurrent(writes, results);
  }

  /** Replaces or deletes a status that has no record. It never rejects. */
  async #replace(write: StateWrite): Promise<StateOutcome> {
    const origin = originOf(write.ifVersion);
    try {
      if (origin?.type === 'outcome') return await this.#replaceOutcome(write, origin.queue);
      const commit = withStoredVersions({ writes: [write] });
      const outcome = commit && (await this.#sources.backend.commit(commit));
      if (outcome?.status === 'conflict') return { status: 'conflict', now: 0, current: null };
      if (outcome && outcome.status !== 'unsupported') return outcome;
      // A server without commits has given no lease a claim, so there is nothing to mark.
      return await this.#create(write);
    } catch (error) {
      return failedWrite(error);
    }
  }

  /** The record takes precedence, so it comes first. */
  async #replaceOutcome(write: StateWrite, queue: string): Promise<StateOutcome> {
    const outcome = await this.#create(write);
    if (!('error' in outcome)) await this.#removals.of(queue).add(write.name);
    return outcome;
  }

  async #create(write: StateWrite): Promise<StateOutcome> {
    if (write.put === null) return { status: 'applied', now: Date.now() };
    return (await this.#sources.store.write([{ ...write, ifVersion: null }]))[0] as StateOutcome;
  }

  /** A conflict reports the current status, but the store itself knows only records. */
  async #withCurrent(
    writes: readonly StateWrite[],
    results: StateOutcome[],
  ): Promise<readonly StateOutcome[]> {
    const open = [...writes.entries()].filter(([index, write]) => {
      const result = results[index];
      return result?.status === 'conflict' && result.current === null && isOfLazyJob(write);
    });
    if (open.length === 0) return results;
    const names = open.map(([, { name }]) => name);
    const current = await this.read(STATUS_KIND, names).then(
      ({ now, records }) =>
        records.map((record): StateOutcome => ({ status: 'conflict', now, current: record })),
      (error: unknown) => names.map((): StateOutcome => ({ ...failedWrite(error), status: 'refused' })),
    );
    for (const [at, [index]] of open.entries()) results[index] = current[at] as StateOutcome;
    return results;
  }
}

/** Whether this is an outcome, or a message that was neither delivered nor marked. */
function isUntouched(found: Outcome | ClaimedMessage | null | undefined): boolean {
  return Boolean(found && ('value' in found || found.header?.serial === 0));
}

function withoutDerivedVersion(query: StateQuery): StateQuery {
  return 'name' in query && isDerived(query.knownVersion) ? { kind: query.kind, name: query.name } : query;
}
