import {
  InvalidQueueArgumentException,
  type NewJob,
  PushManyException,
  type ServerRefused,
  type StoreOutcome,
} from '../../contract/index.js';
import { type KeyRule, Keys, RESERVED_MS } from '../../features/keys/index.js';
import { type Batch, Batcher, rejectAll } from '../../internal/batcher.js';
import { asOwnWork, isOwnWork } from '../../internal/clean-context.js';
import {
  type CommitOptions,
  hasTransaction,
  inParts,
  type PushOptions,
  type PushRequest,
  requestOf,
} from '../../queue/index.js';
import { ABSENT, type Hold } from '../../state/index.js';
import { ADDING, CALL_BYTES, hasCause, isOutage, type Scope, SOME_JOBS } from '../connection/calls.js';
import type { QueueBinding } from '../connection/queue-binding.js';
import { reportsOf } from '../running/worker-report.js';
import {
  type Adding,
  afterAdding,
  canShareCommit,
  holderOf,
  takeDeduplicationId,
  withoutTwins,
} from './deduplication.js';
import { findJob, findNative } from './find-jobs.js';
import { type JobsOptions, keepOf, unsupported } from './job-options.js';
import { digestOf, type StoredForm, storedJobOf } from './stored-job.js';

const sizeOf = ({ size, options }: StoredForm): number => size + (options.metadata?.['bullmq']?.length ?? 0);
/** The limits of one `pushMany()`. A character has at most three bytes. */
const PART = { maxCount: 5_000, maxSize: 2_000_000, sizeOf: ({ form }: Adding) => sizeOf(form) };
/** How long an add that a transaction blocks holds up later calls. That transaction may be waiting for one of them. */
const IN_ORDER = { maxLockWaitMs: 250 };

/** An integer could be the id of a job that was imported from BullMQ. */
export function assertAddable({ jobId, deduplication, transaction, repeat }: JobsOptions): void {
  if (repeat) throw unsupported('The option repeat outside add()', 'Pass it to add() for each job.');
  if (jobId === '0') throw new InvalidQueueArgumentException("JobId cannot be '0' or start with '0:'");
  if (jobId && /^-?[1-9]\d*$/.test(jobId))
    throw new InvalidQueueArgumentException('Custom Id cannot be integers');
  if (deduplication && hasTransaction({ transaction })) throw cannotDeduplicate();
}

function cannotDeduplicate(): Error {
  return unsupported('deduplication in a transaction', 'Use a jobId, or add the job after the commit.');
}

interface AddOptions {
  readonly transaction?: unknown;
  readonly maxLockWaitMs?: number;
}

interface Call {
  readonly forms: readonly StoredForm[];
  readonly serial: number;
  readonly bytes: number;
  readonly leave: () => void;
  /** A processor or a worker's listener has made it. */
  readonly isOwn: boolean;
}

const adders = new WeakMap<QueueBinding, Adder>();

/** Returns the id of each job, or of the job that it duplicates. */
export function addJobs(
  binding: QueueBinding,
  forms: readonly StoredForm[],
  transaction?: unknown,
): Promise<string[]> {
  const join = transaction === undefined ? binding.connection.transactions?.find() : undefined;
  if (join === undefined || forms.every(isDebounced)) return addTo(binding, forms, transaction ?? undefined);
  return join((chosen) => addTo(binding, forms, chosen));
}

/** BullMQ calls this its debounce mode. Like a native debounce, it joins no transaction. */
const isDebounced = ({ label }: StoredForm): boolean => label.opts.deduplication?.replace === true;

function addTo(binding: QueueBinding, forms: readonly StoredForm[], transaction: unknown): Promise<string[]> {
  // A transaction may wait for another one, so it has no place in the order.
  if (transaction !== undefined) return addInTransaction(binding, forms, transaction);
  return adders.getOrInsertComputed(binding, () => new Adder(binding)).add(forms);
}

async function addInTransaction(
  binding: QueueBinding,
  forms: readonly StoredForm[],
  transaction: unknown,
): Promise<string[]> {
  if (forms.some(({ label }) => label.opts.deduplication)) throw cannotDeduplicate();
  const all = await addAll(binding, forms.map(addingOf), { transaction });
  const ids = idsOf(all);
  const stored = ids.filter((_, index) => all[index]?.outcome?.status === 'applied');
  binding.connection.transactions?.noteStored(
    transaction,
    stored.map((id) => ({ id: qualifiedId(binding, id) })),
  );
  return ids;
}

/** A `jobId` is unique only within its queue. */
export function qualifiedId({ queue }: QueueBinding, id: string): string {
  return `${queue}:${id}`;
}

/** Adds the job that `keepLastIfActive` has kept for a deduplication id, unless that id is still taken. */
export async function addSuccessor(binding: QueueBinding, key: string): Promise<void> {
  const { value } = await binding.successors.read(key);
  if (value === null || (await holderOf(binding, await binding.originals.read(key))) !== null) return;
  const form = storedJobOf(binding.queue, { ...value, timestamp: Date.now() });
  // Like any job, it is dropped if its `jobId` is taken.
  if (await findJob(binding, form.label.id))
    await binding.successors.update(key, (stored) => (stored?.token === value.token ? null : undefined));
  else idsOf(await addAll(binding, [{ form, successorToken: value.token }]));
}

/** Adds the jobs of one queue in the order of the calls. The calls that are made during a request share the next one. */
class Adder {
  readonly #batcher = new Batcher<Call, string[]>({
    overlap: 'never',
    maxSize: PART.maxSize,
    sizeOf: ({ bytes }) => bytes,
    send: (_, batch) => this.#admitAndSend(batch),
  });
  /** The turn of the latest call that is not in the batcher yet. */
  #waiting: Promise<unknown> | undefined;

  constructor(private readonly binding: QueueBinding) {}

  async add(forms: readonly StoredForm[]): Promise<string[]> {
    const bytes = forms.reduce((sum, form) => sum + CALL_BYTES + sizeOf(form), 0);
    const { serial, turn, leave } = this.binding.calls.enter(scopeOf(forms), bytes);
    try {
      if (turn !== undefined || this.#waiting !== undefined) {
        const waiting = (this.#waiting = Promise.resolve(this.#waiting).then(() => turn));
        await waiting;
        if (this.#waiting === waiting) this.#waiting = undefined;
      }
      return await this.#batcher.add({ forms, serial, bytes, leave, isOwn: isOwnWork() });
    } finally {
      leave();
    }
  }

  /** A batch mixes the calls of processors with others, so the check of a push cannot tell by its context whom to reject. */
  async #admitAndSend(batch: Batch<Call, string[]>): Promise<void> {
    const { connection, calls } = this.binding;
    const others = batch.filter(({ request }) => !request.isOwn);
    try {
      if (others[0] && !calls.timeoutOf(others[0].request.serial))
        await calls.outlast(() => connection.eviction.checkServers());
    } catch (error) {
      rejectAll(others, error);
      batch = batch.filter(({ request }) => request.isOwn);
    }
    if (batch.some(({ request }) => request.isOwn)) await asOwnWork(() => this.#send(batch));
    else if (batch.length > 0) await this.#send(batch);
  }

  async #send(batch: Batch<Call, string[]>): Promise<void> {
    const { binding } = this;
    const all: Adding[] = [];
    for (const { request } of batch) for (const form of request.forms) all.push(addingOf(form));
    if (!binding.calls.timeoutOf(batch[0]?.request.serial ?? 0)) await addAll(binding, all, IN_ORDER);
    let next = 0;
    for (const { request, resolve, reject } of batch) {
      const own = all.slice(next, (next += request.forms.length));
      const timeout = binding.calls.timeoutOf(request.serial);
      try {
        // One invalid or blocked job stops its whole batch, so each call is then tried by itself.
        if (timeout) for (const each of own) each.outcome ??= { status: 'refused', error: timeout };
        else if (batch.length > 1 && own.some(isUnstored))
          await addAll(
            binding,
            own.filter(isUnstored),
            own.some(isBlocked) ? { maxLockWaitMs: 1 } : IN_ORDER,
          );
        if (own.some(isBlocked)) {
          request.leave();
          addAll(binding, own.filter(isUnstored))
            .then(() => idsOf(own))
            .then(resolve, reject);
        } else resolve(idsOf(own));
      } catch (error) {
        reject(error);
      }
    }
  }
}

const isBlocked = (adding: Adding) => (errorOf(adding) as ServerRefused | undefined)?.isBlocked;
const isUnstored = ({ outcome }: Adding): boolean => outcome === undefined || outcome.status === 'refused';
const addingOf = (form: StoredForm): Adding => ({
  form,
  job: undefined,
  nativeId: undefined,
  outcome: undefined,
});
const isUnconditional = ({ form: { label } }: Adding): boolean =>
  label.id === undefined && !label.opts.deduplication;
const errorOf = ({ outcome }: Adding): Error | undefined =>
  outcome && 'error' in outcome ? outcome.error : undefined;

function scopeOf(forms: readonly StoredForm[]): Scope {
  const scope = ADDING.slice();
  for (const { label } of forms) {
    // It changes another job, so it must not pass a call that may change that job too.
    if (label.opts.deduplication?.replace || label.opts.deduplication?.reschedule) scope.push(...SOME_JOBS);
    if (label.id !== undefined) scope.push([`job:${label.id}`, 'add']);
    if (label.opts.deduplication)
      scope.push([`deduplication:${label.opts.deduplication.id}`, 'add'], ['lookup', 'deduplication']);
  }
  return scope;
}

function idsOf(all: readonly Adding[]): string[] {
  const ids = all.map(({ form, holder, nativeId }) => holder ?? form.label.id ?? nativeId ?? '');
  const failed = all.find(errorOf);
  if (failed === undefined) return ids;
  const error = errorOf(failed) as Error;
  if (all.length === 1 || failed.nativeId === undefined) throw error;
  throw new PushManyException(
    ids,
    all.map(({ outcome }) => outcome ?? { status: 'refused', error }),
  );
}

/** Gives the jobs their outcomes, and stops after a part that has an error. */
async function addAll(binding: QueueBinding, all: Adding[], options: AddOptions = {}): Promise<Adding[]> {
  const deduplicates = all.some(({ form }) => form.label.opts.deduplication);
  for (const part of all.length === 1
    ? [all]
    : inParts(all, deduplicates ? { ...PART, newFilter: canShareCommit } : PART)) {
    const order = binding.events.nextOrder();
    for (const each of part) each.outcome = each.job = undefined;
    await push(binding, deduplicates ? withoutTwins(part) : part, options);
    const again = deduplicates ? await afterAdding(binding, part, (key) => addSuccessor(binding, key)) : [];
    // A transaction may still be rolled back.
    if (options.transaction === undefined)
      for (const each of part) if (!again.includes(each)) announce(binding, each, order);
    if (again.length > 0) await addAll(binding, again, options);
    if (part.some(errorOf)) break;
  }
  return all;
}

function announce({ events }: QueueBinding, adding: Adding, order: number): void {
  const { form, nativeId, outcome, holder, delayed, replaced } = adding;
  const { id: jobId = nativeId as string, opts, timestamp } = form.label;
  const dueAt = (opts.timestamp || timestamp || 0) + (opts.delay ?? 0);
  const deduplicated = (kept: string, deduplicatedJobId: string) =>
    events.publish(
      'deduplicated',
      kept,
      { deduplicationId: String(opts.deduplication?.id), deduplicatedJobId },
      order,
    );
  if (outcome?.status === 'applied') {
    if (replaced) events.publish('removed', replaced, { prev: 'delayed' }, order);
    if (replaced) deduplicated(jobId, replaced);
    events.added(jobId, form.name, form.options.delaySeconds ? dueAt : undefined, order);
  } else if (outcome?.status === 'duplicate' && adding.successorToken === undefined) {
    if (holder === undefined) return events.publish('duplicated', jobId, undefined, order);
    deduplicated(holder, jobId);
    if (delayed) events.publish('delayed', holder, { delay: dueAt }, order);
  }
}

async function push(
  binding: QueueBinding,
  part: readonly Adding[],
  { transaction, maxLockWaitMs }: AddOptions,
): Promise<void> {
  const { connection, browser, failedJobs } = binding;
  const extra =
    browser && failedJobs
      ? transaction === undefined
        ? null
        : { transaction }
      : { track: true, transaction };
  const send = async (jobs: readonly NewJob[], options?: CommitOptions) => {
    part.forEach((each, index) => (each.nativeId = (each.job = jobs[index])?.id));
    if (maxLockWaitMs && connection.backend.capabilities.transactionalPush && !part.every(isUnconditional))
      for (const job of jobs) Object.assign(job, { maxLockWaitMs });
    const attempt = () => storeOpen(binding, part, options);
    await (transaction === undefined ? binding.calls.outlast(attempt) : attempt());
    return part.map(({ outcome }) => outcome as StoreOutcome);
  };
  try {
    const requests = part.map(({ form }) => pushRequestOf(form, extra));
    await (requests.length === 1
      ? connection.pusher.push(requests[0] as PushRequest, send)
      : connection.pusher.pushMany(requests, send));
  } catch (error) {
    // In a transaction, the statuses are written after the jobs.
    if (transaction !== undefined && !part.some(errorOf)) throw error;
    for (const each of part)
      each.outcome ??= { status: each.job ? 'unknown' : 'refused', error: error as Error };
  }
}

/** Only a delay or a backoff can still be invalid, so other options are not validated a second time. */
function pushRequestOf({ job, options }: StoredForm, extra: PushOptions | null): PushRequest {
  return extra || options.delaySeconds || options.backoff
    ? requestOf('add()', { job, ...options, ...extra }, {})
    : requestOf('add()', job, options);
}

/** Stores the jobs that are not known to be stored, and throws in an outage. A job keeps its id in each try. */
async function storeOpen(
  binding: QueueBinding,
  part: readonly Adding[],
  options?: CommitOptions,
): Promise<void> {
  const { connection } = binding;
  const unknown = part.filter(({ outcome }) => outcome?.status === 'unknown');
  if (unknown.length > 0) await confirm(binding, unknown);
  const late = unknown.length > 0 ? await mayHaveRun(binding, unknown) : undefined;
  const open = part.filter(
    (each) => each.outcome === undefined || (isOutage(errorOf(each)) && !late?.has(each)),
  );
  if (open.length === 0) return;
  const jobs = open.map(({ job }) => job as NewJob);
  const outcomes = await (open.every(isUnconditional)
    ? connection.store(jobs, options)
    : connection.feature(Keys).store(jobs, options, ruleOf(binding, open)));
  for (const [index, each] of open.entries()) {
    const [before, outcome] = [each.outcome?.status, outcomes[index]];
    // A rejected request says nothing about an earlier one.
    if (before !== 'applied' && !(before === 'unknown' && outcome?.status === 'refused'))
      each.outcome = outcome;
  }
  const outage = outcomes.map((outcome) => 'error' in outcome && outcome.error).find(isOutage);
  if (outage !== undefined) throw outage;
}

/** Returns the jobs that timed out and may leave no trace. A slow server usually still applies their request. */
async function mayHaveRun(binding: QueueBinding, unknown: readonly Adding[]): Promise<Set<Adding>> {
  let workersRemove = false;
  await reportsOf(binding).workers.forEach(
    binding.queue,
    (_, { value }) => (workersRemove ||= Boolean(value?.removes)),
  );
  const isRemoved = ({ form }: Adding) => (form.label.opts.removeOnComplete ?? workersRemove) !== false;
  return new Set(unknown.filter((each) => isRemoved(each) && hasCause(errorOf(each), 'code', /^ETIMEDOUT$/)));
}

/** Looks for the jobs of a request that got no reply. A broker gets them again, and a job's status stops its copy. */
async function confirm(binding: QueueBinding, unknown: readonly Adding[]): Promise<void> {
  const { staging, backend } = binding.connection;
  if (binding.browser === null || staging !== null) return;
  // Finding a plain job can take a scan, but the jobs without conditions are stored together or not at all.
  const together = backend.capabilities.atomicPushMany === false ? [] : unknown.filter(isUnconditional);
  const skipped = new Set(together.slice(1, -1).filter(({ form }) => !form.options.track));
  const found = await Promise.all(
    unknown.map(async (each) => !skipped.has(each) && findNative(binding, each.nativeId as string)),
  );
  const stored = unknown.filter((_, index) => found[index]);
  for (const each of stored.concat(stored.some(isUnconditional) ? together : []))
    Object.assign(each, { outcome: { status: 'applied' }, isConfirmed: true });
}

function ruleOf(binding: QueueBinding, part: readonly Adding[]): KeyRule {
  return {
    isKept: async (id, transaction) => (await findNative(binding, id, transaction)) !== null,
    holds: part.map(({ form }) => holdsOf(binding, form)),
    take: part.map(
      (each) =>
        each.form.label.opts.deduplication && ((mayGuess) => takeDeduplicationId(binding, each, mayGuess)),
    ),
  };
}

/**
 * This lock lasts from the lookup of a `jobId` to its push. Without it, a push that waits in the key's record would not see
 * one that is on its way to the backend, and both would be stored. A commit takes the lock for no time, because in SQL only a
 * write makes the other producer wait for the commit.
 */
function holdsOf({ idLocks }: QueueBinding, { label }: StoredForm): Hold[] {
  if (label.id === undefined || keepOf(label.opts.removeOnComplete).count === 0) return [];
  return [idLocks.holdOf(digestOf(label.id), ABSENT, { lastsMs: 0 }, { lastsMs: RESERVED_MS })];
}
