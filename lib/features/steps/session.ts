import { hash } from 'node:crypto';
import {
  InvalidStepException,
  LeaseLostException,
  StepsDeadlineException,
  type StoredResult,
} from '../../contract/index.js';
import {
  type DecryptionError,
  encryptResult,
  isDecryptionError,
  type Keyring,
  tryDecrypt,
  whyLocked,
} from '../../encryption/index.js';
import { Batcher } from '../../internal/batcher.js';
import type { ReceivedSignal, Secrets } from '../../jobs/index.js';
import { displayed, type HeldDelivery } from '../../queue/index.js';
import type { Awaitable, RecordView } from '../../state/index.js';
import type { WorkerContext } from '../../worker/index.js';
import { type Claim, claimLeftMs, type Outages } from '../tracking/index.js';
import type { ChildOutcome } from './child-outcome.js';
import type { NewChild } from './children.js';
import { CursorMoves } from './cursor-moves.js';
import {
  decryptCursors,
  decryptFailure,
  decryptStep,
  encryptEntry,
  PURPOSES,
  withPlainShown,
} from './encrypted-steps.js';
import type { JournalEntry, Journal, PageCommit } from './journal.js';
import { LARGE_RECORD_LENGTH, mapChildren, moveOffHeap } from './off-heap.js';
import {
  acceptsLateSignal,
  type Run,
  runIn,
  type RunView,
  withCursors,
  withCutoffs,
  withoutTakenSignals,
} from './run-record.js';
import { SignalWaits } from './signal-waits.js';
import type { Steps } from './steps.js';
import { HIDDEN, type Quoting, stepKeyOf, type StoredStep, valueOf } from './stored-step.js';

const MAX_PAGE_BYTES = 512 * 1_024;
const MAX_CURSORS = 100;
const UNDO_OVERTIME_MS = 7 * 86_400_000;

/** The delivery cannot go on, through no fault of the job. With a `cause`, it cannot park either. */
export class Interruption extends Error {}

export interface SessionParts {
  readonly steps: Steps;
  readonly worker: WorkerContext;
  readonly outages: Outages;
}

/** An entry that waits for its page. */
interface PendingEntry {
  readonly entry: JournalEntry;
  readonly bytes: number;
  /** The entry begins the step of this child. */
  readonly child?: NewChild | undefined;
}

/** What one delivery knows of its job's records, and its writes to them. Each fails with an `Interruption`. */
export class Session {
  readonly outcomes = new Map<string, ChildOutcome>();
  /** The records of those outcomes, which the job deletes with its ack if it ends in this delivery. */
  readonly outcomeRecords = new Map<string, RecordView<ChildOutcome>>();
  readonly signalWaits: SignalWaits;
  deadlineAt: number;
  /** The delivery has its verdict. A step that ends later is not stored. */
  isClosed = false;
  hasFailed = false;
  hasWritten = false;
  /** `hideLate()` has changed entries of the journal in memory. */
  hasRedacted = false;
  /** The record after `keepCopy()`. */
  #copy: RunView | undefined;
  /** The store's time was `now` at some moment between the `performance.now()` times `sentAt` and `at`. */
  #clock: { readonly now: number; readonly sentAt: number; readonly at: number };
  /** The sizes of the large outcomes, by child. Their records are not kept. */
  readonly #largeOutcomes = new Map<string, number>();
  #broken: Interruption | undefined;
  #copying: Promise<RunView> | undefined;
  #refreshing: Promise<number> | undefined;
  readonly #cursorMoves: CursorMoves;
  readonly #writes = new Batcher<PendingEntry, void>({
    overlap: 'never',
    maxSize: MAX_PAGE_BYTES,
    sizeOf: ({ bytes, child }) => bytes + (child?.job.body.length ?? 0),
    send: (writes) => this.#appendPending(writes).then(() => []),
  });

  constructor(
    readonly parts: SessionParts,
    readonly delivery: HeldDelivery,
    readonly claim: Claim,
    readonly journal: Journal,
    /** Waits are decided by its time and its signals. */
    public view: RunView,
  ) {
    this.#clock = {
      now: claim.view.now,
      sentAt: performance.now() - delivery.durationMs,
      at: performance.now(),
    };
    this.signalWaits = new SignalWaits(journal);
    this.#cursorMoves = new CursorMoves(this.keyring, view.value);
    this.deadlineAt = journal.deadlineAt ?? (view.value?.job ? view.value.deadlineAt : this.newDeadline());
    for (const step of journal.steps.values()) if (step.isSensitive) this.#hide(step);
    for (const { quotedSecrets = [] } of [...journal.quoting, ...Object.values(view.value?.cursors ?? {})]) {
      const quoted = tryDecrypt(() => this.keyring.decrypt(PURPOSES.quotedSecrets, quotedSecrets));
      if (!isDecryptionError(quoted)) this.secrets.receive(quoted);
    }
  }

  get keyring(): Keyring {
    return this.parts.steps.tracker.connection.keyring;
  }

  /** An estimate of the store's time. */
  get now(): number {
    return this.#clock.now + Math.floor(performance.now() - this.#clock.at);
  }

  /** The newest version of the run record that this delivery has seen, which saves a read before the next write. */
  get latestRun(): RunView {
    return this.view.value?.job ? this.view : (this.#copy ?? this.view);
  }

  /** The job has failed or was cancelled, so only its undos run. */
  get isUndoing(): boolean {
    return this.claim.isForUndo || this.journal.failure !== null;
  }

  /** The job was retried after its undos, and has paid them all. */
  get awaitsRound(): boolean {
    return (
      !this.claim.isForUndo && this.journal.failure?.startsAfresh === true && this.journal.debts.length === 0
    );
  }

  /** No deadline bounds the undos, but they must end before the journal expires. */
  get undoDeadlineAt(): number {
    return this.deadlineAt + UNDO_OVERTIME_MS;
  }

  get secrets(): Secrets {
    return this.delivery.secrets;
  }

  /** Returns why a replay could not decrypt what it needs. A signal or a child's outcome can come later, so its wait decrypts it. */
  whyLocked(): DecryptionError | null {
    const { keyring, journal, delivery, view } = this;
    return tryDecrypt(() => {
      for (const step of journal.steps.values()) decryptStep(keyring, step);
      if (journal.failure !== null) decryptFailure(keyring, journal.failure);
      decryptCursors(keyring, view.value);
      return whyLocked(keyring, delivery.job.args);
    });
  }

  missedDeadline(): StepsDeadlineException | null {
    if (this.isUndoing || this.#clock.now < this.deadlineAt) return null;
    const { id, class: name, body } = this.delivery.job;
    return new StepsDeadlineException(
      `Job ${name} (${id}) did not finish within ${body.steps?.deadlineSeconds} s of its start. Give its waits a ` +
        'timeoutSeconds, or raise `steps: { deadlineSeconds }`.',
    );
  }

  idempotencyKeyOf(step: Pick<StoredStep, 'name' | 'type'>): string {
    const { round } = this.journal.uncertain.get(stepKeyOf(step)) ?? this.journal;
    const text = `${this.delivery.job.id}:${round}:${stepKeyOf(step)}`;
    return hash('sha256', text).slice(0, 32);
  }

  /** A deploy has marked a step as sensitive after it had finished. */
  hideLate(step: StoredStep): void {
    this.#hide(Object.assign(step, HIDDEN));
    const redact = this.secrets.forStorage;
    for (const each of this.journal.steps.values()) {
      const error = each.error && { ...each.error, message: redact(each.error.message) };
      const plain = withPlainShown(this.keyring, each);
      Object.assign(
        each,
        encryptEntry(this.keyring, { ...plain, shown: displayed(plain.shown, redact), error }),
      );
    }
    this.hasRedacted = true;
  }

  async storeRedactions(): Promise<void> {
    if (this.hasRedacted) await this.request(() => this.journal.keepThrough(this.deadlineAt));
  }

  /** Returns the descendants that have yet to end. Only a cancellation on request is final. */
  stopChildren(): Promise<string[]> {
    const { claim, isCurrent } = this;
    const isSuspended = !claim.isForUndo || claim.view.value?.isSuspended;
    return this.request(() => this.parts.steps.children.stop(this.journal, { isSuspended, isCurrent }));
  }

  /** Lists the job for operators while an undo is stuck. */
  noteStuckUndos(): Promise<void> {
    return this.request(() =>
      this.parts.steps.stopped.note(this.delivery.job, this.journal, 'waiting', this.isCurrent),
    );
  }

  /** Call it between the read and the write of a record that a frozen worker must not change. */
  readonly isCurrent = (): Promise<boolean> => this.assertClaim().then(() => true);

  updateRun(change: (run: Run, now: number) => Run): Promise<void> {
    return this.#update((run, now) => this.assertClaim(now).then(() => change(run, now)));
  }

  /** A crash in the first delivery would otherwise leave only the job's message. */
  async keepCopy(): Promise<void> {
    if (this.view.value?.job !== undefined) return;
    this.#copy = await (this.#copying ??= this.request(() =>
      this.parts.steps.parking.keepCopy(this.delivery.job, this.deadlineAt, this),
    ));
  }

  /** Returns the step as a replay will read it. It has `isPushed` if the same commit could store its `child`. */
  async store(step: StoredStep, child?: NewChild): Promise<StoredStep> {
    if (step.isSensitive) this.#hide(step);
    await this.append(step, child);
    return this.journal.steps.get(stepKeyOf(step)) as StoredStep;
  }

  /** The entry is encrypted once, because a repeated write must have the same text. */
  async append(plain: JournalEntry, child?: NewChild): Promise<void> {
    const entry = { ...encryptEntry(this.keyring, plain), ...this.#quotedBy(errorIn(plain)) };
    const bytes = Buffer.byteLength(JSON.stringify(entry));
    // Parallel steps all start below the limit. Their values would fill the heap while they wait for their writes.
    if (bytes > LARGE_RECORD_LENGTH && isValueWithoutUndo(plain)) this.assertRoom('steps.run()');
    await this.#writes.add({ entry, bytes, child });
  }

  async #appendPending(pending: readonly PendingEntry[]): Promise<void> {
    const entries = pending.map(({ entry }) => entry);
    const children = pending.flatMap(({ child }) => child ?? []);
    if (children.length === 0) return this.appendAll(entries);
    // After a conflict, an earlier child is pushed by itself. This commit would overtake that push, also in an ordered group.
    if (this.journal.openChildren.some(({ isPushed }) => !isPushed)) return this.appendAll(entries);
    await this.assertClaim();
    await this.keepCopy();
    const { record, value: status } = this.claim.view;
    if (record === null || !this.claim.owns(status)) return this.appendAll(entries);
    return this.appendAll(entries, {
      entries: pending.map(({ entry, child }) => (child ? { ...entry, isPushed: true } : entry)),
      store: children.map(({ job }) => job),
      writes: children.map(({ status: creation }) => creation),
      // This worker may freeze, and another one end the job and delete its journal. The late commit would then start
      // children that no journal knows of, so it requires the claim.
      checks: [{ kind: this.parts.steps.tracker.records.kind, name: record.name, ifVersion: record.version }],
    });
  }

  /** A replay gets a stored error or cursor without reading the result from which a secret in it has come. */
  #quotedBy(value: unknown): Quoting | undefined {
    const quoted = this.secrets.hasReceived ? this.secrets.foundIn(value) : [];
    if (quoted.length === 0) return undefined;
    return { quotedSecrets: this.keyring.encrypt(PURPOSES.quotedSecrets, quoted) };
  }

  /** Reads the signals and the children again, updates the cutoffs, and returns the store's time. */
  refresh(): Promise<number> {
    const tidy = (run: Run): Run | undefined => {
      const pruned = withoutTakenSignals(run, this.journal.takenSignals);
      // Another worker may have continued the job while this one was frozen.
      const isOwn = run.state === 'queued' && run.wake === this.delivery.job.body.steps?.wake;
      return (isOwn && this.#withCutoffs(pruned ?? run)) || pruned;
    };
    return (this.#refreshing ??= Promise.all([this.#update(tidy), this.readChildren()])
      .then(() => this.view.now)
      .finally(() => (this.#refreshing = undefined)));
  }

  /**
   * Call it before the end of a wait is stored. `ending` has the steps that may end waits without a signal. `signal()` writes
   * the same record, so either it finds the name closed, or the view has its signal afterwards. Otherwise it could accept a
   * signal between this worker's last read and the timeout, and the job would drop that. Returns undefined if there is nothing
   * to close.
   */
  closeWaits(ending: readonly StoredStep[]): Promise<void> | undefined {
    for (const step of ending) this.signalWaits.noteEnding(step);
    const { value: seen } = this.view;
    if (!acceptsLateSignal(seen, this.signalWaits.cutoffsIn(seen))) return undefined;
    return this.#update((run, now) => this.assertClaim(now).then(() => this.#withCutoffs(run)));
  }

  #withCutoffs(run: Run): Run | undefined {
    return withCutoffs(run, this.signalWaits.cutoffsIn(run));
  }

  /** A cursor is not in the journal, which would grow with each one. */
  async storeCursor(key: string, plain: StoredResult): Promise<void> {
    const cursor = { ...encryptResult(this.keyring, PURPOSES.cursor, plain), ...this.#quotedBy(plain) };
    await this.updateRun((run) => {
      const cursors = { ...run.cursors, [key]: cursor };
      const moves = this.#cursorMoves.after(key, plain);
      if (run.cursors?.[key] !== undefined) return withCursors(run, cursors, moves);
      for (const step of this.journal.steps.values())
        if (step.state === 'succeeded') delete cursors[this.idempotencyKeyOf(step)];
      // The cursor of a failed step only saves work in a retry.
      for (const step of this.journal.steps.values())
        if (step.state === 'failed' && Object.keys(cursors).length > MAX_CURSORS)
          delete cursors[this.idempotencyKeyOf(step)];
      if (Object.keys(cursors).length <= MAX_CURSORS) return withCursors(run, cursors, moves);
      throw new InvalidStepException(
        `checkpoint(): at most ${MAX_CURSORS} unfinished steps can have a cursor. Run fewer at a time.`,
      );
    });
  }

  /** No other worker can have the job while the claim lasts, so only a later time causes a request. */
  async assertClaim(seenAt = 0): Promise<void> {
    const { claim } = this;
    // The process may have been frozen while a response was on its way.
    const now = Math.max(seenAt, this.#clock.now + performance.now() - this.#clock.sentAt);
    if (this.isClosed || this.#broken) throw this.#broken ?? new Interruption('The delivery has ended.');
    if (claim.owns(claim.view.value) && claimLeftMs({ ...claim.view, now }) > 0) return;
    const { value } = await this.request(() => this.parts.steps.tracker.records.read(this.delivery.job.id));
    if (claim.owns(value)) return;
    // The other worker has deleted the journal, which let this one create a page.
    const { steps } = this.parts;
    const { id } = this.delivery.job;
    const isKept = async () =>
      (await steps.stopped.records.read(id)).value !== null || steps.parking.mayRun(id);
    if (value?.timeline !== undefined && !(await this.request(isKept))) await this.journal.delete();
    throw this.#lose();
  }

  /** Repeats a request through an outage, because giving up may run a step again. */
  async request<T>(send: () => Promise<T>): Promise<T> {
    try {
      return await this.parts.outages.retry(this.delivery, this.claim.lengthMs, send);
    } catch (cause) {
      if (cause instanceof InvalidStepException || cause instanceof Interruption) throw cause;
      throw (this.#broken ??= new Interruption('The steps could not be stored.', { cause }));
    }
  }

  /** Writes one page. No other write may be under way. */
  async appendAll(entries: readonly JournalEntry[], commit?: PageCommit): Promise<void> {
    await this.assertClaim();
    const sentAt = performance.now();
    const [now] = await Promise.all([
      this.request(() => this.journal.append(entries, this.deadlineAt, commit)),
      // A job needs a copy before it pushes a child, and the two writes can share a request.
      entries.some((entry) => 'child' in entry) ? this.keepCopy() : undefined,
    ]);
    if (now === null) throw this.#lose();
    this.hasWritten = true;
    this.#clock = { now, sentAt, at: performance.now() };
    await this.assertClaim();
    if (this.journal.hasGap) await this.restorePages();
  }

  /** Writes the pages again that a failover has lost. */
  async restorePages(): Promise<void> {
    const restore = () => this.assertClaim().then(() => this.journal.restore(this.deadlineAt));
    if (!(await this.request(restore))) throw this.#lose();
  }

  async #update(change: (run: Run, now: number) => Awaitable<Run | undefined>): Promise<void> {
    const { id, body } = this.delivery.job;
    const sentAt = performance.now();
    this.view = await this.request(() =>
      this.parts.steps.parking.records.update(id, (_, seen) =>
        change(runIn(seen, this.deadlineAt, body.steps?.wake), seen.now),
      ),
    );
    this.#clock = { now: this.view.now, sentAt, at: performance.now() };
  }

  async readChildren(): Promise<void> {
    const { children } = this.parts.steps;
    const open = this.journal.openChildren.filter(({ isPushed }) => isPushed);
    await mapChildren(open, async ({ child }) => {
      const [outcome, record] = await this.request(() =>
        Promise.all([children.outcomeOf(child), children.outcomes.read(child)]),
      );
      if (outcome === null) return;
      this.outcomes.set(child, outcome);
      const text = record.record?.value ?? '';
      if (text.length <= LARGE_RECORD_LENGTH) return void this.outcomeRecords.set(child, record);
      this.#largeOutcomes.set(child, Buffer.byteLength(text));
      for (const field of ['result', 'exactResult'] as const) moveOffHeap(outcome, field);
    });
  }

  /** Call before a step starts or goes on. The step that passes the limit is still stored, because it may need an undo. */
  assertRoom(call: string): void {
    const maxBytes = this.delivery.job.body.steps?.maxBytes ?? Infinity;
    let { bytes } = this.journal;
    for (const { request } of this.#writes.waiting) bytes += request.bytes;
    if (this.#largeOutcomes.size > 0)
      for (const { child } of this.journal.openChildren) bytes += this.#largeOutcomes.get(child) ?? 0;
    if (bytes <= maxBytes || this.isUndoing) return;
    throw new InvalidStepException(
      `${call}: the steps of a job can store ${maxBytes} bytes in total, including the results of its children, but these ` +
        `have ${bytes}. Store large data elsewhere and return a reference, or split the work into several jobs.`,
    );
  }

  newDeadline(): number {
    return this.#clock.now + Math.ceil((this.delivery.job.body.steps?.deadlineSeconds ?? 0) * 1_000);
  }

  /** Keeps the value of a sensitive step out of whatever the job shows. */
  #hide(stored: StoredStep): void {
    const step = tryDecrypt(() => decryptStep(this.keyring, stored));
    // The handler will not run, so nothing can reveal the value.
    if (isDecryptionError(step)) return;
    const { type, value } = step;
    // Only the redacted part of a child's result is secret, and the job receives that with the value.
    if (type === 'job' && value?.result !== undefined) return;
    const exact = valueOf(this.delivery.job.class, value);
    this.secrets.add(type === 'signal' ? (exact as ReceivedSignal | null)?.data : exact);
  }

  #lose(): Interruption {
    const cause = new LeaseLostException(
      'Another worker has continued the steps of this job. If this happens often, raise leaseSeconds.',
    );
    this.delivery.abort(cause);
    return (this.#broken ??= new Interruption(cause.message, { cause }));
  }
}

function isValueWithoutUndo(entry: JournalEntry): boolean {
  return 'type' in entry && entry.type === 'run' && entry.state === 'succeeded' && !entry.hasUndo;
}

function errorIn(entry: JournalEntry): unknown {
  if ('failure' in entry) return entry.failure.thrown;
  return 'retry' in entry ? undefined : entry.thrown;
}
