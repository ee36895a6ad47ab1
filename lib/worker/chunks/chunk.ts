import { DeferJobException } from '../../contract/index.js';
import { setDeadline } from '../../internal/deadline.js';
import type { ChunkHandler, JobDelivery } from '../../jobs/index.js';
import { readable } from '../delivery/verdict.js';

/** The bounds on how long a call waits for jobs that are still in their hooks or middleware. */
const STRAGGLER_MS = { shortest: 100, longest: 1_000 };

const BEHIND_HUNG_CALL = 'The job waited behind a call of its chunk handler that did not end.';

/** What a chunk needs of a `Delivery`. */
interface Member {
  readonly abortReason: Error | null;
  readonly lease: { restore(): Promise<void> | undefined } | null;
  isInterruptedBy(error: Error): boolean;
  pauseClocks(): void;
  resumeClocks(now: number): void;
  postponeTimeout(ms: number): void;
  stop(reason: Error): void;
}

interface ChunkEntry {
  readonly member: Member;
  readonly job: object;
  readonly view: JobDelivery;
  resolve(result: unknown): void;
  reject(error: unknown): void;
}

export interface ChunkSettings {
  readonly handler: ChunkHandler;
  readonly timeoutSeconds: number | null;
  /** The call belongs to none of its jobs, so it must not see their `AsyncLocalStorage` stores. */
  inOwnContext(work: () => Promise<void>): Promise<void>;
}

/**
 * Deliveries that have started together in one slot. Each passes its own hooks and middleware, and then waits here for the
 * others. A middleware may admit only a few jobs at a time, so that wait is bounded, and later jobs get a later call.
 */
export class Chunk {
  /** `Slots` counts here the members that it holds, and those of them that still need the slot. */
  held = 0;
  unsettled = 0;
  readonly members: readonly Member[];
  readonly #settings: ChunkSettings;
  readonly #awaited: Set<Member>;
  readonly #entries = new Map<Member, ChunkEntry>();
  /** The members of the call in flight. */
  #called: ReadonlySet<Member> | null = null;
  #isCalling = false;
  /** A job was settled or lost its lease during its call, which may therefore never end. */
  #isHung = false;
  #isOverdue = false;
  #cancelDeadline: (() => void) | undefined;

  constructor(members: readonly Member[], settings: ChunkSettings) {
    this.members = members;
    this.#awaited = new Set(members);
    this.#settings = settings;
  }

  isWaiting(member: Member): boolean {
    return this.#entries.has(member);
  }

  /** Settles with the job's own outcome of the call. */
  join(member: Member, job: object, view: JobDelivery): Promise<unknown> {
    return new Promise((resolve, reject) => {
      member.pauseClocks();
      this.#entries.set(member, { member, job, view, resolve, reject });
      this.#awaited.delete(member);
      this.#callIfDue();
    });
  }

  stopWaitingFor(member: Member): void {
    if (this.#called?.has(member)) this.#isHung = true;
    if (this.#awaited.delete(member) || this.#isHung) this.#callIfDue();
  }

  #callIfDue(): void {
    if (this.#entries.size === 0) return;
    if (this.#isHung) {
      for (const member of this.#entries.keys()) member.stop(new Error(BEHIND_HUNG_CALL));
      return void this.#takeEntries();
    }
    if (this.#awaited.size === 0 || this.#isOverdue) {
      if (!this.#isCalling) void this.#settings.inOwnContext(() => this.#call());
      return;
    }
    this.#cancelDeadline ??= setDeadline(this.#stragglerMs, () => {
      this.#isOverdue = true;
      // Their middleware may have been waiting for the jobs that waited here.
      for (const member of this.#awaited) member.postponeTimeout(this.#stragglerMs);
      this.#callIfDue();
    });
  }

  /** The timeouts of the jobs in their middleware are already running. */
  get #stragglerMs(): number {
    const { handler, timeoutSeconds } = this.#settings;
    const wantedMs = Math.max(handler.waitSeconds * 1_000, STRAGGLER_MS.shortest);
    return Math.min(wantedMs, STRAGGLER_MS.longest, ((timeoutSeconds ?? Infinity) * 1_000) / 4);
  }

  /** Ends the wait of all jobs, and returns those that were not aborted. */
  #takeEntries(): ChunkEntry[] {
    const now = performance.now();
    this.#cancelDeadline?.();
    this.#cancelDeadline = undefined;
    this.#isOverdue = false;
    const entries: ChunkEntry[] = [];
    // In the order of the queue, whichever job passed its hooks first.
    for (const member of this.members) {
      const entry = this.#entries.get(member);
      if (entry === undefined) continue;
      member.resumeClocks(now);
      if (member.abortReason === null) entries.push(entry);
      else entry.reject(member.abortReason);
    }
    this.#entries.clear();
    return entries;
  }

  async #call(): Promise<void> {
    this.#isCalling = true;
    const renewals = [...this.#entries.keys()].flatMap(({ lease }) => lease?.restore() ?? []);
    if (renewals.length > 0) await Promise.all(renewals);
    const entries = this.#takeEntries();
    this.#isCalling = entries.length > 0;
    if (!this.#isCalling) return;
    this.#called = new Set(entries.map(({ member }) => member));
    const outcomes = await this.#settings.handler.call(
      entries.map(({ job }) => job),
      entries.map(({ view }) => view),
    );
    [this.#isCalling, this.#called, this.#isHung] = [false, null, false];
    const isInterrupted = this.#wasInterrupted(outcomes);
    outcomes.forEach((outcome, index) => {
      const { member, resolve, reject } = entries[index] as ChunkEntry;
      if (outcome.status === 'fulfilled') return resolve(outcome.value);
      const isBystander = isInterrupted && member.abortReason === null && !interrupts(outcome.reason, member);
      reject(isBystander ? new DeferJobException(0) : outcome.reason);
    });
    this.#callIfDue();
  }

  /** The whole call failed because one job was cancelled or lost its lease. That must not cost the others an attempt. */
  #wasInterrupted(outcomes: readonly PromiseSettledResult<unknown>[]): boolean {
    const [first] = outcomes;
    return (
      first?.status === 'rejected' &&
      outcomes.every((each) => each.status === 'rejected' && each.reason === first.reason) &&
      this.members.some((member) => interrupts(first.reason, member))
    );
  }
}

/** Node's `AbortError` has the signal's reason as its cause. */
function interrupts(thrown: unknown, member: Member): boolean {
  const error = readable(thrown);
  if (!(error instanceof Error)) return false;
  return (
    member.isInterruptedBy(error) || (error.cause instanceof Error && member.isInterruptedBy(error.cause))
  );
}
