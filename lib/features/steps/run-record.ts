// The run of a job with steps: where that job is between its deliveries. Nothing here does I/O. A transition returns undefined
// to leave the record as it is.
//
// | Stage      | The job                                        | Transitions, and the stage that each leads to               |
// | ---------- | ---------------------------------------------- | ----------------------------------------------------------- |
// | uncopied   | exists only as its message, which may run      | copied: queued. parked: parked                              |
// | queued     | has a message, and a copy here                 | parked: parked. checked, resent: waking                     |
// | parked     | exists only here, and waits                    | signalled, checked, wokenIfParked, wokenByChild: waking     |
// | waking     | is being pushed                                | queued, received: queued. rejected: parked. checked: waking |
// | stopped    | has failed or was cancelled, and has a journal | retryBegun: queued. wokenForUndos: waking. forgetting       |
// | forgetting | has stopped, and its journal is being deleted  | as from stopped. expired: ended. A tombstone: uncopied      |
// | ended      | is over, and its other messages are outdated   | none: the record expires                                    |
//
// When the job's status has an outcome, `stopped()` or `ended()` applies in any stage. `lingering()` also wakes a parked job.
import { hash } from 'node:crypto';
import * as v from 'valibot';
import type { StoredResult } from '../../contract/index.js';
import { randomText } from '../../internal/random.js';
import {
  encodeTemplate,
  type JobTemplate,
  type RecordType,
  type RecordView,
  TEMPLATE,
  TIMER_LEASE_MS,
  timerPrefix,
} from '../../state/index.js';
import { resendTimeOf } from './horizon.js';
import { expiryAfter, type Extent, type Journal } from './journal.js';
import type { Quoting, ShownStep } from './stored-step.js';

export const STEPS_PREFIX = timerPrefix('steps');

/** The record of a job that has ended only serves to recognize its outdated messages and late writes. */
export const ENDED_MS = 24 * 3_600_000;

/** A child or a batch reports its end. If that call crashes, the job notices after this long, or after as long as it has waited. */
const CHECK_MS = 60_000;
/** A job that is still queued after its deadline may have been purged, so it is pushed again this often. */
const RESEND_MS = 24 * 3_600_000;
/** A failover can lose a message and keep the run. So a queued job is looked up after this long, and then at doubling intervals. */
export const FIRST_LOOKUP_MS = 15_000;
/** How long a job waits after the backend has rejected its wake-up. */
const REJECTED_MS = 15_000;
/** More than the steps of one job can take. */
const MAX_SIGNAL_KEYS = 2_000;

export interface StoredSignal {
  readonly id: string;
  readonly name: string;
  readonly at: number;
  readonly data: StoredResult;
}

/** For each name of a signal, the time from which no wait would take it. It is Infinity for a name that stays open. */
export type Cutoffs = ReadonlyMap<string, number>;

/** What ends the wait of a parked job. */
export interface Waits {
  readonly until: number;
  readonly signals: readonly string[];
  readonly children: readonly string[];
  /** The first of the waiting steps, for a list. */
  readonly steps: readonly ShownStep[];
  /** Why the backend has rejected the job's last wake-up. */
  readonly rejection?: string;
}

/**
 * A job between its deliveries, and its signals. Parking and signalling both write this record, so no wake-up is lost. A job
 * that runs through in one delivery has none. Times are milliseconds since 1970 on the store's clock.
 */
export interface Run {
  /** Read it with `stageOfRun()`. */
  readonly state: 'queued' | 'parked' | 'waking' | 'failed' | 'ended';
  /** Only the message with this token may run. The first message has none. */
  readonly wake?: string | undefined;
  readonly job?: JobTemplate | undefined;
  readonly deadlineAt: number;
  /** When a worker looks at the record again, if it has a job. */
  readonly checkAt: number;
  /** The next search for the message of a queued job. At `checkAt`, the job is sent again without a search. */
  readonly lookup?: { readonly at: number; readonly waitMs: number };
  readonly parkedAt?: number;
  readonly waits?: Waits | undefined;
  readonly signals: readonly StoredSignal[];
  /** The hashes of the keys of all signals so far. */
  readonly keys: readonly string[];
  /** The finite `Cutoffs`, by `cutoffKeyOf()`. A worker writes 0 before it ends a wait without a signal. */
  readonly cutoffs?: Readonly<Record<string, number>> | undefined;
  /** By idempotency key. */
  readonly cursors?: Readonly<Record<string, StoredResult & Quoting>>;
  /** How many deliveries have left the cursors different from how they found them. */
  readonly cursorMoves?: number | undefined;
  /** The length of the journal when the job last parked. A sharded store can lose one of those pages and keep the later ones. */
  readonly pages?: number;
  /** Identifies those pages and the delivery that left them. See `journal-cache.ts`. */
  readonly digest?: string | undefined;
  /** A cancellation needs a delivery, for undos or for children. */
  readonly hasUndos?: boolean;
  /** The journal has yet to learn of an operator's retry. */
  readonly isRetried?: boolean;
  /** The job's outcome was kept until its message was settled. A record of version 0.3.0 lacks it. */
  readonly isGuarded?: true;
  /** These pages are being deleted. A retry finishes that, and starts afresh. */
  readonly forgotten?: Extent | undefined;
  /** This record was created over the tombstone of forgotten steps. */
  readonly replacesTombstone?: true;
  /** A hash of what the job had done, and how many attempts came before the one that did the last of it. */
  readonly progress?: { readonly mark: string; readonly attempts: number };
  /** The job knows of its cancellation, which therefore does not wake it again. */
  readonly isUndoing?: boolean;
  /** How long the handler may be busy outside its steps before the job parks. */
  readonly lingerMs?: number;
}

export type RunView = RecordView<Run>;

export type RunStage = 'uncopied' | 'queued' | 'parked' | 'waking' | 'stopped' | 'forgetting' | 'ended';

/** A job without a record is new, or its steps were forgotten. A signal or a cursor creates a record without a copy. */
export function stageOfRun(run: Run | null): RunStage {
  if (run === null) return 'uncopied';
  if (run.state === 'queued') return run.job === undefined ? 'uncopied' : 'queued';
  if (run.state === 'failed') return run.forgotten === undefined ? 'stopped' : 'forgetting';
  return run.state;
}

/** Whether the stage is `stopped` or `forgetting`. */
export function hasStopped(run: Run | null): boolean {
  return run?.state === 'failed';
}

/** Whether the job is parked, and not yet due. */
export function restsAt(run: Run, now: number): boolean {
  return run.state === 'parked' && now < (run.waits?.until ?? 0);
}

/** Whether the next delivery is an operator's retry that the journal does not know of. */
export function awaitsRetry(run: Run | null): boolean {
  return hasStopped(run) || run?.isRetried === true;
}

/** Whether the job has an outcome whose status could leave the history only after its message was settled. */
export function hasGuardedOutcome(run: Run | null): boolean {
  return (hasStopped(run) || stageOfRun(run) === 'ended') && run?.isGuarded === true;
}

/** Whether the record is a tombstone, or has replaced one. */
export function wasForgotten({ value: run, record }: RunView): boolean {
  return run === null ? record !== null : run.replacesTombstone === true;
}

/** Whether a cancellation can end the job without a delivery, because it has nothing to undo and no child to wait for. */
export function canEndInPlace(run: Run): boolean {
  return stageOfRun(run) === 'parked' && !run.hasUndos && !run.waits?.children.length;
}

/** The record that a write starts from. `wake` is the token of the writer's message. */
export function runIn({ value: run, record }: RunView, deadlineAt: number, wake?: string): Run {
  if (run === null) return { ...newRun(deadlineAt, wake), ...(record && { replacesTombstone: true }) };
  // A signal that creates the record does not know the token.
  return stageOfRun(run) === 'uncopied' && run.wake === undefined ? { ...run, wake } : run;
}

/** A message that a worker has received. */
export interface Message {
  readonly wake: string | undefined;
  /** It lacks the mark of a wake-up. */
  readonly mayBeRetry: boolean;
}

/** Whether only the job's status can tell an operator's retry from an outdated message. */
export function isAmbiguous(run: Run | null, { wake, mayBeRetry }: Message): boolean {
  return hasStopped(run) && run?.wake !== wake && mayBeRetry;
}

/** A message has reached a worker. It may run if the record has its token afterwards. */
export function received(run: Run | null, message: Message, isRetry: boolean, now: number): Run | undefined {
  const { wake, mayBeRetry } = message;
  if (run === null) return undefined;
  if (run.wake === wake) return run.state === 'waking' ? queued(run, now) : undefined;
  // After the job's steps were forgotten, a signal or a frozen worker's copy of the first message has created this record.
  const isLeftOver = !run.job || (mayBeRetry && run.isRetried === undefined);
  if (run.state === 'queued' && run.wake === undefined && isLeftOver) return { ...run, wake, job: undefined };
  // A retry counts, whichever of the job's messages it brings.
  return isRetry ? { ...run, wake } : undefined;
}

/** Keeps a copy of a job that is still in its queue. */
export function copied(view: RunView, job: JobTemplate, deadlineAt: number): Run | undefined {
  const run = runIn(view, deadlineAt, job.body.steps?.wake);
  if (stageOfRun(run) !== 'uncopied') return undefined;
  return queued({ ...run, deadlineAt, job: templateFrom(job) }, view.now);
}

/** What a delivery leaves to the next one. Without `waits`, the job gets a new message at once. */
export interface Handover extends Pick<Run, 'waits' | 'pages' | 'digest' | 'hasUndos' | 'isUndoing'> {
  readonly lingerMs: number | undefined;
  readonly takenSignals: ReadonlySet<string>;
  cutoffsIn(run: Run): Cutoffs;
}

/** Takes over a job whose message is about to be acked. */
export function parked(
  view: RunView,
  job: JobTemplate,
  deadlineAt: number,
  handover?: Handover,
): Run | undefined {
  const { now } = view;
  const wake = job.body.steps?.wake;
  const run = runIn(view, deadlineAt, wake);
  // Another delivery has parked the job, and only a replay can tell which of the two knew more.
  if (run.state === 'parked') return woken(run, now);
  if (run.state !== 'queued') return undefined;
  // A purge may have deleted the later message, and taken this delivery's claim for a sign of it.
  if (run.wake !== wake) return run.job && { ...run, checkAt: now };
  const next: Run = {
    ...(handover ? handedOver(run, handover) : run),
    state: 'parked',
    wake: newToken(),
    job: templateFrom(job),
    deadlineAt,
    parkedAt: now,
  };
  return wokenIfDue(next, now);
}

function handedOver(run: Run, { waits, lingerMs, takenSignals, cutoffsIn, ...others }: Handover): Run {
  return {
    ...(withCutoffs(run, cutoffsIn(run)) ?? run),
    waits,
    lingerMs: Math.max(lingerMs ?? 0, run.lingerMs ?? 0),
    signals: openSignals(run, takenSignals),
    ...others,
  };
}

/** `late` lasts until the job waits for that name again. `stopping` is final, unless the job is retried. */
export type SignalFate = 'accepted' | 'repeated' | 'late' | 'stopping';

export function fateOfSignal(run: Run, name: string, key: string | undefined, now: number): SignalFate {
  if (stageOfRun(run) === 'ended') return 'stopping';
  if (key !== undefined && run.keys.includes(key)) return 'repeated';
  // A retry pays the old undos first, and gets a new deadline.
  if (run.isUndoing ? run.isRetried === undefined : run.job && !awaitsRetry(run) && run.deadlineAt <= now)
    return 'stopping';
  // A worker of version 0.6.0 parks the job without opening the names of its waits.
  const isAwaited = run.waits?.signals.includes(name) && now < run.waits.until;
  return isAwaited || now < cutoffOf(run, name) ? 'accepted' : 'late';
}

function cutoffOf(run: Run | null, name: string): number {
  return run?.cutoffs?.[cutoffKeyOf(name)] ?? Infinity;
}

/** A record has no room for 1,000 names of full length. */
function cutoffKeyOf(name: string): string {
  return hash('sha256', name, 'base64url').slice(0, 12);
}

/** Whether the record would still accept a signal that no wait will take. */
export function acceptsLateSignal(run: Run | null, cutoffs: Cutoffs): boolean {
  return cutoffs.entries().some(([name, at]) => at === 0 && cutoffOf(run, name) > 0);
}

/** Other names keep their cutoffs, because the replay may not have reached their waits yet. */
export function withCutoffs(run: Run, cutoffs: Cutoffs): Run | undefined {
  const changes = [...cutoffs].filter(([name, at]) => cutoffOf(run, name) !== at);
  if (changes.length === 0) return undefined;
  const changed = Object.fromEntries(changes.map(([name, at]) => [cutoffKeyOf(name), at]));
  return withCutoffsWhere({ ...run, cutoffs: { ...run.cutoffs, ...changed } }, Number.isFinite);
}

function withCutoffsWhere(run: Run, isKept: (at: number) => boolean): Run {
  const kept = Object.entries(run.cutoffs ?? {}).filter(([, at]) => isKept(at));
  return { ...run, cutoffs: kept.length > 0 ? Object.fromEntries(kept) : undefined };
}

/** A caller that cannot push the job makes the record due, so that a worker does. */
export function signalled(run: Run, signal: StoredSignal, key: string | undefined, canPush: boolean): Run {
  const keys = key === undefined ? run.keys : [...run.keys, key].slice(-MAX_SIGNAL_KEYS);
  // The signal ends its wait, so that wait's timeout no longer closes any of its names.
  const cutoff = cutoffOf(run, signal.name);
  const opened = cutoff > signal.at ? withCutoffsWhere(run, (at) => at !== cutoff) : run;
  const added = { ...opened, signals: [...run.signals, signal], keys };
  return !canPush && run.state === 'parked' ? { ...added, checkAt: signal.at } : wokenIfDue(added, signal.at);
}

/** The signals that no wait has taken. */
export function openSignals(run: Run | null, taken: ReadonlySet<string>): Run['signals'] {
  return run?.signals.filter(({ id }) => !taken.has(id)) ?? [];
}

export function withoutTakenSignals(run: Run, taken: ReadonlySet<string>): Run | undefined {
  const signals = openSignals(run, taken);
  return signals.length < run.signals.length ? { ...run, signals } : undefined;
}

export function withCursors(
  run: Run,
  cursors: NonNullable<Run['cursors']>,
  cursorMoves: Run['cursorMoves'],
): Run {
  return { ...run, cursors, cursorMoves };
}

export function withProgress(run: Run, mark: string, attempts: number): Run {
  return { ...run, progress: { mark, attempts } };
}

/** What a check has found outside the record, while that had the token `wake`. */
export interface CheckFacts {
  readonly wake: string | undefined;
  /** No worker has a claim on the job. */
  readonly isIdle: boolean;
  readonly isCancelled: boolean;
  /** The job's status has an outcome, or its batch is cancelled. */
  readonly isOver: boolean;
  readonly hasChildEnded: boolean;
  /** Only the job's replay can push that child again. */
  readonly hasLostChild: boolean;
  /** The job should be in its queue, but the backend has not found it. */
  readonly isMissing: boolean;
  /** The job's message waits for a backoff or a deferral. */
  readonly isDelayed: boolean;
}

export function isLookupDue(run: Run, now: number): run is Run & Required<Pick<Run, 'lookup'>> {
  return run.state === 'queued' && run.lookup !== undefined && run.lookup.at <= now;
}

/** A job that undoes its steps has cancelled its children. */
export function isChildLookupDue(run: Run, now: number): boolean {
  return run.state === 'parked' && !run.isUndoing && run.checkAt <= now;
}

/** Wakes the job if anything calls for that. Otherwise a record that is due gets the time of its next check. */
export function checked(run: Run | null, facts: CheckFacts, now: number): Run | undefined {
  if (run?.job === undefined || run.wake !== facts.wake) return undefined;
  if (run.state === 'parked') return checkedWhileParked(run, facts, now);
  if (run.state === 'queued') return checkedWhileQueued(run, facts, now);
  // The process that woke the job has not finished its push.
  return run.checkAt <= now ? woken(run, now) : undefined;
}

function checkedWhileParked(
  run: Run,
  { isOver, hasChildEnded, hasLostChild }: CheckFacts,
  now: number,
): Run | undefined {
  if (isOver && !run.isUndoing) return woken({ ...run, isUndoing: true }, now);
  if (hasChildEnded || hasLostChild) return woken(run, now);
  return run.checkAt <= now ? wokenIfDue(run, now) : undefined;
}

function checkedWhileQueued(
  run: Run,
  { isIdle, isCancelled, isMissing, isDelayed }: CheckFacts,
  now: number,
): Run | undefined {
  // The present message may be waiting for a long backoff.
  if (isCancelled && isIdle && !run.isUndoing) return woken({ ...run, isUndoing: true }, now);
  if (isMissing) return woken(run, now);
  const mayResend = isIdle && (!isDelayed || run.deadlineAt <= now);
  if (run.checkAt <= now) return mayResend ? woken(run, now) : queued(run, now);
  return isLookupDue(run, now) ? withLookup(run, 2 * run.lookup.waitMs, now) : undefined;
}

function withLookup(run: Run, waitMs: number, now: number): Run {
  return { ...run, lookup: { at: now + waitMs, waitMs } };
}

/** Why a job is woken before its wait has ended. */
export type WakeReason = Pick<Run, 'isUndoing'>;

export function wokenIfParked(run: Run | null, reason: WakeReason, now: number): Run | undefined {
  return run?.state === 'parked' ? woken({ ...run, ...reason }, now) : undefined;
}

/** Gives the handler more time outside its steps, and wakes a parked job. A job that was woken already needs that time too. */
export function lingering(run: Run | null, ms: number, now: number): Run | undefined {
  if (run?.job === undefined) return undefined;
  const lingerMs = Math.max(ms, run.lingerMs ?? 0);
  if (run.state === 'parked') return woken({ ...run, lingerMs }, now);
  return lingerMs === run.lingerMs ? undefined : { ...run, lingerMs };
}

/** A parked job is replayed after this time at the latest. Its steps keep their own times. */
export function dueWithin(run: Run | null, ms: number, now: number): Run | undefined {
  const until = now + ms;
  if (run?.state !== 'parked' || run.waits === undefined || run.waits.until <= until) return undefined;
  return { ...run, waits: { ...run.waits, until }, checkAt: Math.min(run.checkAt, until) };
}

export function wokenByChild(run: Run | null, child: string, now: number): Run | undefined {
  return run?.waits?.children.includes(child) ? woken(run, now) : undefined;
}

/** A purge may have deleted the message with this token. */
export function resent(
  run: Run | null,
  wake: string | undefined,
  reason: WakeReason,
  now: number,
): Run | undefined {
  return run?.job && run.wake === wake ? woken({ ...run, ...reason }, now) : undefined;
}

/** The push of a waking job is still in flight, so no timer should repeat it yet. */
export function stillWaking(run: Run, now: number): Run {
  return { ...run, checkAt: now + TIMER_LEASE_MS };
}

/** The job's message is in its queue. */
export function queued(run: Run, now: number): Run {
  const checkAt = Math.max(resendTimeOf(run.job?.body.steps, run.deadlineAt, now), now + RESEND_MS);
  return withLookup({ ...run, state: 'queued', checkAt }, FIRST_LOOKUP_MS, now);
}

/** The backend has rejected the wake-up. The record is the job's only copy, so the job parks again. */
export function rejected(run: Run, rejection: string, now: number): Run {
  const waits = { until: now + REJECTED_MS, signals: [], children: [], steps: [], rejection };
  return wokenIfDue({ ...run, state: 'parked', waits }, now);
}

/** Keeps what a retry needs: the signals and the cursors. After undos, the keys and the names of signals can be used again. */
export function stopped(
  run: Run | null,
  wake: string | undefined,
  journal: Pick<Journal, 'deadlineAt' | 'isUndoable' | 'takenSignals'>,
  now: number,
): Run {
  return {
    ...newRun(Math.max(journal.deadlineAt ?? 0, now), wake),
    ...(run && !journal.isUndoable && { keys: run.keys, cutoffs: run.cutoffs }),
    cursors: run?.cursors ?? {},
    signals: openSignals(run, journal.takenSignals),
    state: 'failed',
    isGuarded: true,
  };
}

/** A stopped job can be retried for longer than its deadline had foreseen. */
export function keptThrough(run: Run | null, deadlineAt: number): Run | undefined {
  return run && hasStopped(run) ? { ...run, deadlineAt } : undefined;
}

/** Keeps only the token, so that a slow worker cannot park the job again. A job with only one delivery needs no record. */
export function ended(run: Run | null, wake: string | undefined, hadPredecessor: boolean): Run | null {
  if (run?.wake === undefined && !hadPredecessor) return null;
  return { ...newRun(run?.deadlineAt ?? 0, wake), state: 'ended', isGuarded: true };
}

/** This write decides a race with a retry, so it applies only to the version that the caller has `seen`. */
export function forgetting({ value: run, record }: RunView, seen: RunView, pages: Extent): Run | undefined {
  return run && record?.version === seen.record?.version
    ? { ...run, forgotten: pages, cursors: {}, cutoffs: undefined }
    : undefined;
}

/** Nobody can bring back a cancelled job whose journal has expired, so any message that is left is outdated. */
export function expired(run: Run | null, wake: string | undefined): Run | undefined {
  return run?.forgotten && { ...newRun(0, wake), state: 'ended', isGuarded: true };
}

/** A worker has the message of an operator's retry. Returns undefined if the steps were forgotten since it has `seen` the record. */
export function retryBegun(
  run: Run,
  seen: Run,
  job: JobTemplate,
  deadlineAt: number,
  now: number,
): Run | undefined {
  const isAsSeen = run.forgotten ? seen.forgotten !== undefined : awaitsRetry(run);
  if (!isAsSeen) return undefined;
  const wake = job.body.steps?.wake;
  return queued(
    { ...run, wake, deadlineAt, job: templateFrom(job), isRetried: true, forgotten: undefined },
    now,
  );
}

/** The journal knows of the retry. */
export function retryRecorded(run: Run): Run {
  return { ...run, isRetried: false };
}

/** A retried job has paid its undos, and starts afresh. */
export function roundStarted(run: Run): Run {
  return { ...run, isUndoing: false, cursors: {}, cutoffs: undefined };
}

/** An operator retries only the undos. If the steps were forgotten meanwhile, the job still needs a delivery to end. */
export function wokenForUndos(run: Run | null, job: JobTemplate, deadlineAt: number, now: number): Run {
  return woken(
    { ...(run ?? newRun(deadlineAt)), job, isRetried: true, isUndoing: true, hasUndos: true },
    now,
  );
}

/** Gives a job a new message, which outdates all earlier ones. */
function woken(run: Run, now: number): Run {
  return { ...run, state: 'waking', wake: newToken(), waits: undefined, checkAt: now + TIMER_LEASE_MS };
}

/** Wakes a parked job if its time or one of its signals has come. Otherwise it sets the time of the next check. */
function wokenIfDue(run: Run, now: number): Run {
  const { state, waits, signals, job, parkedAt = now } = run;
  if (state !== 'parked') return run;
  if (!waits || waits.until <= now || signals.some(({ name }) => waits.signals.includes(name)))
    return woken(run, now);
  // A job that undoes its steps may wait for a grandchild, which does not report to it.
  const waitedMs = Math.max(now - parkedAt, 1_000);
  const checkMs = run.isUndoing ? Math.min(CHECK_MS, waitedMs) : Math.max(CHECK_MS, waitedMs);
  const dependsOnOthers = waits.children.length > 0 || job?.body.batch !== undefined;
  return { ...run, checkAt: Math.min(waits.until, dependsOnOthers ? now + checkMs : Infinity) };
}

function newRun(deadlineAt: number, wake?: string): Run {
  return { state: 'queued', wake, deadlineAt, checkAt: deadlineAt, signals: [], keys: [] };
}

function newToken(): string {
  return randomText(9, 'base64url');
}

export function runGroupOf(queue: string, state: 'parked' | 'queued'): string {
  return `steps:${state}:${queue}`;
}

/** Without `looksUp`, a record is not due for lookups, because its backend could not answer them. */
export function runRecordType(kind: string, looksUp = true): RecordType<Run> {
  return {
    kind,
    prefix: STEPS_PREFIX,
    schema: v.object({
      state: v.string(),
      job: v.optional(TEMPLATE),
      deadlineAt: v.number(),
      checkAt: v.number(),
      signals: v.array(v.object({ id: v.string(), name: v.string() })),
      keys: v.array(v.string()),
    }),
    storage({ state, job, deadlineAt, checkAt, lookup, parkedAt = 0 }) {
      if (job === undefined)
        return { expires: state === 'ended' ? { inMs: ENDED_MS } : expiryAfter(deadlineAt) };
      const listed = {
        group: runGroupOf(job.queue, state === 'queued' ? state : 'parked'),
        position: parkedAt,
      };
      // The only copy of a job never expires, however long the workers are down.
      if (state !== 'queued') return { due: { at: checkAt }, listed };
      const at = looksUp && lookup ? Math.min(lookup.at, checkAt) : checkAt;
      return { due: { at }, listed, expires: expiryAfter(Math.max(checkAt, deadlineAt)) };
    },
  };
}

/** The job as it is pushed again: with fresh attempts, without an expiry, and with its key only in the state store. */
export function templateFrom({ queue, header, body }: JobTemplate): JobTemplate {
  return encodeTemplate(queue, { ...body, dueAt: undefined }, { ...header, uniqueKey: null });
}
