// How the groups of a queue take turns by chunk (ADR 0063). Redis has the same rules in scripts/parts/chunk-turns.lua.

/** A chunk that a worker is still filling. */
export interface PartialChunk {
  /** Undefined for the jobs without a group. */
  readonly group: string | undefined;
  /** The name of its jobs. */
  readonly name: string;
  /** How many more jobs it has room for. */
  readonly missing: number;
}

/**
 * Asks a reserve of one queue to give each group a chunk in its turn. All limits still apply.
 *
 * If the first job of a group has a chunk size, the turn also takes the group's next jobs of that name, and passes over
 * others. The jobs without a group keep their order, so their turn ends before a job without a chunk size.
 *
 * @publicApi
 */
export interface ChunkRequest {
  /** The chunk size for each job name, which is `class` in the body. Any other job is a whole turn. */
  readonly sizes: ReadonlyMap<string, number>;
  /** No turn begins after `limit` items, but the last turn may go on until the reserve has this many. */
  readonly maxItems: number;
  /** The most turns that take a job, including the one for `partial`. Each needs a slot, however few jobs it has. */
  readonly maxTurns: number;
  /** It is filled before the first turn, because a limit may have cut its turn short. */
  readonly partial?: PartialChunk | undefined;
}

/** A turn passes over at most this many other jobs for each job that it wants. */
const PASSES_PER_JOB = 10;
/** A turn passes over no more jobs than this, and no turn begins after a reserve has passed over as many. */
const MOST_PASSES = 2_000;

/** Reads the name from the beginning of a body, where it precedes the arguments. Returns '' if there is none. */
export function jobNameIn(body: unknown): string {
  try {
    return JSON.parse(/"class":(".*?"),"/s.exec(String(body))?.[1] ?? '""') as string;
  } catch {
    return '';
  }
}

/** Decides which jobs one reserve takes. The backend begins each turn, and offers it the group's jobs in order. */
export class ChunkTurns {
  /** How many more jobs the current turn wants. It is over at 0. */
  missing = 0;
  readonly #sizes: ChunkRequest['sizes'];
  readonly #limit: number;
  readonly #maxItems: number;
  #turnsLeft: number;
  #taken = 0;
  #takenBeforeTurn = 0;
  #passed = 0;
  #passesLeft = 0;
  #isGrouped = false;
  /** Null if the turn takes any job that has a chunk size. */
  #name: string | null = null;

  /** `room` is how many jobs the limits of the queue allow. */
  constructor({ sizes, maxItems, maxTurns }: ChunkRequest, limit: number, room: number) {
    this.#sizes = sizes;
    this.#turnsLeft = maxTurns;
    this.#maxItems = Math.min(maxItems, room);
    this.#limit = Math.min(limit, this.#maxItems);
  }

  /** Another turn may begin while this is above 0. */
  get wanted(): number {
    return this.#passed < MOST_PASSES && this.#turnsLeft > 0 ? this.#limit - this.#taken : 0;
  }

  /** `first` is the name of the group's first job, or the chunk to fill. `room` is how many jobs the group may start. */
  begin(first: string | PartialChunk, isGrouped: boolean, room: number): void {
    const isNew = typeof first === 'string';
    const { name, missing } = isNew ? { name: first, missing: this.#sizes.get(first) ?? 1 } : first;
    this.#isGrouped = isGrouped;
    this.#takenBeforeTurn = this.#taken;
    this.#name = isNew && !isGrouped && missing > 1 ? null : name;
    this.missing = Math.min(missing, room, this.#maxItems - this.#taken);
    this.#passesLeft = Math.min(this.missing * PASSES_PER_JOB, MOST_PASSES);
  }

  /** Returns whether the turn takes the job. */
  offer(name: string): boolean {
    const isTaken = this.#name === null ? this.#sizes.has(name) : name === this.#name;
    if (isTaken) {
      if (this.#taken === this.#takenBeforeTurn) this.#turnsLeft -= 1;
      this.#taken += 1;
      this.missing -= 1;
    } else {
      this.#passed += 1;
      this.#passesLeft -= 1;
      if (this.#passesLeft === 0 || !this.#isGrouped) this.missing = 0;
    }
    return isTaken;
  }
}
