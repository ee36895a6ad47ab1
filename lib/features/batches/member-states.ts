/** The members of a batch are numbered, and their states are stored in chunks of this many. A flow has one chunk. */
export const CHUNK_SIZE = 20_000;

/** A member's state is one character. */
export const MEMBER = {
  /** The number was handed out, but the job is not known to be stored. It does not count as a member. */
  absent: '-',
  /** A job of a flow that waits in the state store for its dependencies. */
  held: 'h',
  /** A held job that must be pushed now. */
  released: 'r',
  /** A failed job that must be pushed again. */
  retried: 'a',
  queued: 'q',
  succeeded: 's',
  failed: 'f',
  cancelled: 'c',
  skipped: 'k',
} as const;

export type MemberState = (typeof MEMBER)[keyof typeof MEMBER];

const { absent, held, released, retried, queued, succeeded, failed, cancelled, skipped } = MEMBER;

/** For each state that can be reported, the states that it replaces. A report can therefore be applied twice. */
const REPLACES: Partial<Record<MemberState, readonly MemberState[]>> = {
  [queued]: [absent],
  [released]: [held],
  [retried]: [failed],
  [skipped]: [held, skipped],
  [failed]: [absent, released, retried, queued],
  [cancelled]: [absent, released, retried, queued, failed],
  [succeeded]: [absent, released, retried, queued, failed, cancelled],
};

export const COUNTS = ['pending', 'succeeded', 'failed', 'cancelled', 'skipped'] as const;

export type Counts = Readonly<Record<(typeof COUNTS)[number], number>>;

/** Returns the states behind one count of a batch's status. The pending members of a cancelled batch count as cancelled. */
export function statesCountedAs(count: keyof Counts, isCancelled: boolean): MemberState[] {
  const pending = count === (isCancelled ? 'cancelled' : 'pending') ? [held, released, retried, queued] : [];
  return count === 'pending' ? pending : [MEMBER[count], ...pending];
}

/** The counts of one chunk. Of two tallies, the one with the higher revision is the newer one. */
export interface Tally extends Counts {
  readonly revision: number;
}

/** A job of a flow that has dependencies. Every job has a higher number than its dependencies. */
export interface Dependent {
  readonly index: number;
  readonly after: readonly number[];
  readonly runAnyway: boolean;
  /** Every job of a tree has this, with or without dependencies. */
  readonly onFailure?: (typeof FAILURE_RULES)[number] | undefined;
}

/** A failed job of a tree blocks its parent, is ignored or dropped by it, or releases it at once. */
export const FAILURE_RULES = ['block', 'ignore', 'drop', 'release'] as const;

export function chunkOf(index: number): number {
  return Math.floor(index / CHUNK_SIZE);
}

/** A list of a tree's parents reads the same states once for each of them. */
let lastDecoded: { readonly runs: string; readonly states: Buffer } | undefined;

function decode(runs: string): Buffer {
  if (lastDecoded?.runs !== runs) {
    const states = Buffer.alloc(CHUNK_SIZE, absent);
    let start = 0;
    for (const [, length, state = absent] of runs.matchAll(/(\d*)(\D)/g))
      states.fill(state, start, (start += Number(length || 1)));
    lastDecoded = { runs, states };
  }
  return Buffer.from(lastDecoded.states);
}

/** The states of the members in one chunk. Its methods take and return a member's number in the whole batch. */
export class MemberStates {
  readonly #first: number;
  readonly #states: Buffer;
  #revision: number;
  #hasChanged = false;

  /** The stored form is the revision, a colon, and runs such as "1500s3q-f". */
  constructor(chunk: number, stored = '0:') {
    const [revision, runs = ''] = stored.split(':');
    this.#first = chunk * CHUNK_SIZE;
    this.#revision = Number(revision);
    this.#states = decode(runs);
  }

  get hasChanged(): boolean {
    return this.#hasChanged;
  }

  get(index: number): MemberState {
    return String.fromCharCode(this.#states[index - this.#first] ?? 0) as MemberState;
  }

  set(index: number, state: MemberState): void {
    if (this.get(index) === state) return;
    if (!this.#hasChanged) this.#revision += 1;
    this.#hasChanged = true;
    this.#states[index - this.#first] = state.charCodeAt(0);
  }

  /** Ignores a report that is repeated or out of date. A report of `skipped` cancels a job that is not released yet. */
  report(index: number, state: MemberState): void {
    if (REPLACES[state]?.includes(this.get(index))) this.set(index, state === skipped ? cancelled : state);
  }

  /** Call after a push. A member may have finished already. */
  markQueued(indexes: readonly number[], from: MemberState): void {
    for (const index of indexes) if (this.get(index) === from) this.set(index, queued);
  }

  indexesOf(state: MemberState): number[] {
    const found: number[] = [];
    for (let at = this.#states.indexOf(state); at >= 0; at = this.#states.indexOf(state, at + 1))
      found.push(this.#first + at);
    return found;
  }

  /** Whether the parent of a job in a tree waits for that job. */
  isAwaited(index: number, tree: readonly Dependent[]): boolean {
    const state = this.get(index);
    return state === failed ? tree[index]?.onFailure === 'block' : state !== succeeded && state !== cancelled;
  }

  /** Whether a job in a tree has failed, and its parent waits for it only during a retry. No state shows such a retry. */
  isIgnored(index: number, tree: readonly Dependent[]): boolean {
    return this.get(index) === failed && tree[index]?.onFailure === 'ignore';
  }

  /** It is empty for a flow that is not a tree. */
  heldParents(tree: readonly Dependent[]): Dependent[] {
    return tree.filter(
      ({ index, after, onFailure }) => onFailure && after.length > 0 && this.get(index) === held,
    );
  }

  /** Returns the held jobs of a tree that wait for nothing but ignored failures, with those children as `after`. */
  heldByIgnored(tree: readonly Dependent[]): Dependent[] {
    return this.heldParents(tree)
      .filter(({ after }) => !after.some((child) => this.isAwaited(child, tree)))
      .map((parent) => ({ ...parent, after: parent.after.filter((child) => this.isIgnored(child, tree)) }))
      .filter(({ after }) => after.length > 0);
  }

  /** Releases or skips the jobs of a flow that have not been pushed. A skipped job is held again after a retry. */
  advanceFlow(dependents: readonly Dependent[], isCancelled: boolean): void {
    for (const job of dependents) {
      if (this.get(job.index) !== held && this.get(job.index) !== skipped) continue;
      const next = job.onFailure === undefined ? this.#nextInFlow(job) : this.#nextInTree(job, dependents);
      this.set(job.index, next === released && isCancelled ? held : next);
    }
  }

  #nextInFlow({ after, runAnyway }: Dependent): MemberState {
    const states = after.map((each) => this.get(each));
    const blocks = (state: MemberState) => state === failed || state === cancelled || state === skipped;
    if (!runAnyway && states.some(blocks)) return skipped;
    return states.every((state) => state === succeeded || blocks(state)) ? released : held;
  }

  #nextInTree({ after }: Dependent, tree: readonly Dependent[]): MemberState {
    const releases = (child: number) => tree[child]?.onFailure === 'release' && this.get(child) === failed;
    if (after.some(releases)) return released;
    return after.some((child) => this.isAwaited(child, tree) || this.isIgnored(child, tree))
      ? held
      : released;
  }

  /** Returns the stored form and the counts. */
  encode(): { readonly value: string; readonly tally: Tally } {
    const states = this.#states;
    const counts = new Map<string, number>();
    let value = `${this.#revision}:`;
    for (let start = 0, end = 1; start < CHUNK_SIZE; start = end, end += 1) {
      while (end < CHUNK_SIZE && states[end] === states[start]) end += 1;
      const state = this.get(this.#first + start);
      value += end - start === 1 ? state : `${end - start}${state}`;
      counts.set(state, (counts.get(state) ?? 0) + end - start);
    }
    const count = (state: MemberState): number => counts.get(state) ?? 0;
    const tally = {
      revision: this.#revision,
      pending: count(held) + count(released) + count(retried) + count(queued),
      succeeded: count(succeeded),
      failed: count(failed),
      cancelled: count(cancelled),
      skipped: count(skipped),
    };
    return { value, tally };
  }
}
