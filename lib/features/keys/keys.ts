import {
  type ClearScope,
  type DeadLetter,
  type FailedJobsBackend,
  forcedTracking,
  InvalidQueueArgumentException,
  type NewJob,
  type QueuedJob,
  type StateWrite,
  type StoreOptions,
  type StoreOutcome,
} from '../../contract/index.js';
import {
  type Feature,
  hashUniqueKey,
  ignoreOutage,
  type JobEnd,
  type KeyedWriter,
  type OnDuplicate,
  type PushRequest,
  type QueueConnection,
} from '../../queue/index.js';
import { ABSENT, type JobTemplate } from '../../state/index.js';
import type { WorkerContext, WorkerFeature } from '../../worker/index.js';
import { LONGEST_DEADLINE_SECONDS } from '../batches/index.js';
import {
  type FailedJobChanges,
  type FinishedJobState,
  isFinished,
  type JobRecord,
  stateIn,
  type Tracker,
  waitingRecord,
} from '../tracking/index.js';
import { clearKeys, freeClearedKeys } from './clearing.js';
import { retriesWithKeys, takeKey } from './failed-jobs.js';
import { FoundJob } from './found-job.js';
import { Holders } from './holders.js';
import { Intents } from './intents.js';
import type { KeyParts } from './key-entries.js';
import {
  clockRepaired,
  hasNext,
  heldForLater,
  holderEnded,
  keyGroupOf,
  keyPlacesOf,
  type KeyRecord,
  keyRecordId,
  keyRecordIdOf,
  type KeyView,
  lastForgotten,
  notedInQueue,
  UNUSED_KEY,
} from './key-record.js';
import { KeyRuns } from './key-runs.js';
import { KeyedPush } from './keyed-pushes.js';
import { NextJobs } from './next-jobs.js';
import { type Holder, jobToFind, type KeyRule } from './ownership.js';
import { rescheduleInRecord } from './reschedule.js';

/** The unique keys of one connection (ADR 0061). */
export class Keys implements WorkerFeature, KeyedWriter {
  readonly keyedWriter: KeyedWriter = this;
  readonly #parts: KeyParts;
  /** The options of this process's workers. */
  readonly #workers = new Set<WorkerContext['options']>();

  constructor(connection: QueueConnection, tracker: Tracker) {
    const holders = new Holders(connection, tracker);
    const nextJobs = new NextJobs(connection, tracker, holders);
    this.#parts = {
      connection,
      tracker,
      holders,
      nextJobs,
      intents: new Intents({ connection, tracker, holders, nextJobs }),
    };
    connection.timers.onClockBack.push(async (isCertain) => void (isCertain && (await this.#repairTimes())));
  }

  rescheduleHeld(id: string, record: JobRecord, delaySeconds: number): Promise<boolean | null> {
    return rescheduleInRecord(this.#parts, id, record, delaySeconds);
  }

  /** Pushes a job that joins or replaces. */
  async push(request: PushRequest): Promise<string | null> {
    const { requests, store } = this.#prepare([request]);
    return this.#parts.connection.pusher.push(requests[0] as PushRequest, store);
  }

  /** Pushes jobs of which some join or replace. */
  async pushMany(given: readonly PushRequest[]): Promise<(string | null)[]> {
    const { requests, store } = this.#prepare(given);
    return this.#parts.connection.pusher.pushMany(requests, store);
  }

  store(jobs: readonly NewJob[], options?: StoreOptions, rule?: KeyRule): Promise<readonly StoreOutcome[]> {
    return new KeyedPush(this.#parts, options, rule).store(jobs);
  }

  /** Returns a function that stores encoded jobs. `policies` has the `onDuplicate` of each, and a replacement must be tracked. */
  storeWith(policies: readonly OnDuplicate[]): KeyedWriter['store'] {
    return (jobs, options) => new KeyedPush(this.#parts, options).store(jobs, policies);
  }

  /** An outage of the state store must not hide the backend's counts. */
  countDelayed(queue: string): Promise<number> | undefined {
    if (!this.#parts.holders.areInStateStore) return undefined;
    const { client, kind } = this.#parts.nextJobs.records;
    return client.store.count(kind, keyGroupOf(queue, 'waiting')).catch(() => 0);
  }

  async ping(): Promise<void> {
    const { holders, nextJobs } = this.#parts;
    if (holders.areInStateStore) await nextJobs.records.read('ping').catch(() => undefined);
  }

  /** Returns the job that has a key or waits for it, or else the last tracked job that had it. */
  async find<Result>(queue: string, uniqueKey: string): Promise<FoundJob<Result> | null> {
    const { connection, holders, intents } = this.#parts;
    // A backend that runs the job inside the push has no job to find.
    if (!connection.backend.capabilities.delivers) return null;
    holders.assertFindable('find()');
    const key = keyRecordId(queue, hashUniqueKey(uniqueKey));
    await intents.applyAll(key);
    // A job that moves between the record and the queue is missed by one look, and then the record has changed.
    for (let view = await this.#read(key); ;) {
      const contenders = await holders.contenders(key, view.value);
      const current = jobToFind(contenders, view.value?.next);
      const last = current === null ? await this.#lastOf(view.value) : null;
      const latest = current === null ? await this.#read(key) : view;
      const found = current ?? last;
      if (latest.record?.version === view.record?.version)
        return found && new FoundJob(this.#parts, queue, found);
      view = latest;
    }
  }

  /** Gives a key to a job that is pushed later, unless its last job is kept. Only pushes with a rule respect that. */
  async takeLast(queue: string, uniqueKey: string, id: string, isKept: KeyRule['isKept']): Promise<boolean> {
    const key = keyRecordId(queue, hashUniqueKey(uniqueKey));
    const isTaken = ({ value }: KeyView) => value?.last && (value.last.id === id || isKept(value.last.id));
    const { view } = await this.#parts.nextJobs.records.decide(key, isTaken, (taken, { value }) =>
      taken ? undefined : heldForLater(value, id, LONGEST_DEADLINE_SECONDS, Date.now()),
    );
    return view.value?.last?.id === id;
  }

  /** Returns the last tracked job that had a key. `find()` misses it if it is retried meanwhile. */
  async lastIdOf(queue: string, uniqueKey: string): Promise<string | undefined> {
    return (await this.#read(keyRecordId(queue, hashUniqueKey(uniqueKey)))).value?.last?.id;
  }

  /** Returns the last job of a key, unless the key's record knows another job too. `forget` is `forgetLast()` for a commit. */
  async soleJobOf(queue: string, uniqueKey: string): Promise<{ id: string; forget: StateWrite } | null> {
    const { intents, nextJobs } = this.#parts;
    const key = keyRecordId(queue, hashUniqueKey(uniqueKey));
    const view = await intents.readKey(key);
    const { last, next, sent, replaced } = view.value ?? UNUSED_KEY;
    if (last === undefined || next !== null || sent.length + replaced.length > 0) return null;
    const { id } = last;
    return { id, forget: nextJobs.records.replacementOf(key, view, lastForgotten(view.value, id) ?? null) };
  }

  /** Call when the status of a key's last job was deleted. The key's record would stay for the whole retention. */
  async forgetLast(queue: string, hash: string, id: string): Promise<void> {
    await this.#parts.nextJobs.records.update(keyRecordId(queue, hash), (state) => lastForgotten(state, id));
  }

  /** Call when the history of a queue was trimmed to `keep` jobs. */
  trim(queue: string, state: FinishedJobState, keep: number): Promise<void> {
    return this.#parts.nextJobs.records.trim(keyGroupOf(queue, state), keep);
  }

  /** Whether a job waits in the record of its key. */
  async isNext(queue: string, hash: string, id: string): Promise<boolean> {
    return hasNext((await this.#read(keyRecordId(queue, hash))).value, id);
  }

  retake(job: DeadLetter, taken?: Set<string>): ReturnType<KeyedWriter['retake']> {
    return takeKey(this.#parts, job, taken);
  }

  async keepFor({ queue, header, body }: JobTemplate): Promise<void> {
    const { tracker, nextJobs } = this.#parts;
    await tracker.create([{ id: body.id, record: tracker.redacted(waitingRecord(body, queue), body) }]);
    await nextJobs.records.update(keyRecordId(queue, body.key ?? ''), (state, { now }) =>
      notedInQueue(state, { id: body.id, header, body }, now),
    );
  }

  withKeys(backend: FailedJobsBackend, changes: FailedJobChanges): FailedJobChanges {
    return retriesWithKeys(this.#parts, backend, changes);
  }

  inWorker(worker: WorkerContext): Feature {
    this.#workers.add(worker.options);
    worker.stopped.addEventListener('abort', () => this.#workers.delete(worker.options));
    return new KeyRuns(this.#parts, worker);
  }

  recordEnd(job: QueuedJob, end: JobEnd): Promise<unknown> | undefined {
    const { connection, tracker, holders, nextJobs } = this.#parts;
    const key = keyRecordIdOf(job);
    if (key === null || job.body.track === undefined || !connection.hasStateStore) return undefined;
    // A job that fails without a delivery was rejected, so it never had its key.
    const isHolder = !keyPlacesOf(job).isInRecord && (end.state !== 'failed' || job.handle !== null);
    const lastEnd = { state: end.state, keepSeconds: tracker.records.retentionOf(job) };
    if (!isHolder) return nextJobs.noteEnd(key, job.id, lastEnd);
    return nextJobs.records.decide(
      key,
      ({ value }) => !value?.next && holders.isSuperseded(job.body, value),
      (isSuperseded, { value }) => holderEnded(value, job.body, lastEnd, isSuperseded),
    );
  }

  beforeClear(queue: string, filter: ClearScope): Promise<number> {
    return clearKeys(this.#parts, queue, filter);
  }

  afterClear(queue: string, filter: ClearScope, purgedAt: number): Promise<void> {
    return freeClearedKeys(this.#parts, queue, filter, purgedAt);
  }

  /** Checks what does not need the encoded jobs. The pusher gets the requests without their `onDuplicate`. */
  #prepare(given: readonly PushRequest[]) {
    const { connection, holders } = this.#parts;
    const { delivers } = connection.backend.capabilities;
    const policies: OnDuplicate[] = [];
    const requests = given.map((request): PushRequest => {
      const { onDuplicate = 'drop', ...options } = request.options;
      policies.push(onDuplicate);
      if (onDuplicate === 'drop') return request;
      const what = `${request.call}: onDuplicate: '${onDuplicate}'`;
      if (options.debounce !== undefined)
        throw new InvalidQueueArgumentException(
          `${what} cannot be combined with debounce. Remove one of them.`,
        );
      if (options.uniqueKey === undefined && typeof Reflect.get(request.job, 'uniqueKey') !== 'function') {
        throw new InvalidQueueArgumentException(
          `${what} needs a unique key. Add the option uniqueKey, or give ${request.definition.name} a uniqueKey() method.`,
        );
      }
      if (!delivers) return { ...request, options };
      holders.assertFindable(what);
      if (onDuplicate === 'join') return { ...request, options };
      connection.state(what);
      return { ...request, options: { ...options, track: forcedTracking(options.track) } };
    });
    return { requests, store: delivers ? this.storeWith(policies) : undefined };
  }

  async #read(key: string): Promise<KeyView> {
    const { connection, nextJobs } = this.#parts;
    return connection.hasStateStore ? nextJobs.records.read(key) : ABSENT;
  }

  /** A job that has not finished and has lost its key was cleared or purged. */
  async #lastOf(state: KeyRecord | null): Promise<Holder | null> {
    if (!state?.last) return null;
    const status = await this.#parts.holders.readStatus(state.last.id);
    const { value } = status;
    if (value === null || !isFinished(stateIn(status) ?? value.state)) return null;
    return { id: state.last.id, job: value, isTracked: true, status, runAt: null };
  }

  /** A job that is cancelled while it waits for its key never reaches a queue. */
  async onCancelled(id: string, { queue, uniqueKey, startedAt }: JobRecord): Promise<void> {
    if (uniqueKey === undefined || startedAt !== undefined) return;
    const { nextJobs, intents } = this.#parts;
    const key = keyRecordId(queue, uniqueKey);
    await intents.applyAll(key).catch(ignoreOutage);
    const view = await nextJobs.records.read(key);
    if (hasNext(view.value, id)) await nextJobs.advance(key, view);
  }

  async #repairTimes(): Promise<void> {
    const { records } = this.#parts.nextJobs;
    for (const queue of new Set([...this.#workers].flatMap(({ queues }) => queues)))
      await records.forEach(keyGroupOf(queue, 'waiting'), (key, view) =>
        records.update(key, clockRepaired, view),
      );
  }
}
