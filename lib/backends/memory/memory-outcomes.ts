import type {
  ClaimedMessage,
  Mark,
  NewOutcome,
  Outcome,
  OutcomeQuery,
  OutcomeStore,
  StateSnapshot,
} from '../../contract/index.js';

type Place = NonNullable<OutcomeQuery['after']>;

/** A job whose lease has expired is ready, but does not wait until a reserve has requeued it. */
type FindMessage = (id: string) => (ClaimedMessage & { readonly isWaiting: boolean }) | null;

function compare(a: Place, b: Place): number {
  return a.finishedAt - b.finishedAt || Number(a.id > b.id) - Number(a.id < b.id);
}

/** Keeps the outcomes of lazy jobs in this process. */
export class MemoryOutcomes implements OutcomeStore {
  readonly #now: () => number;
  readonly #findMessage: FindMessage;
  readonly #byId = new Map<string, Outcome>();

  constructor(now: () => number, findMessage: FindMessage) {
    this.#now = () => Math.floor(now());
    this.#findMessage = findMessage;
  }

  append(queue: string, { id, finishedAt, keptMs, value }: NewOutcome): void {
    this.#byId.getOrInsert(id, { id, queue, finishedAt, expiresAt: this.#now() + keptMs, value });
  }

  /** Deletes every outcome. It is for the test helpers. */
  clear(): void {
    this.#byId.clear();
  }

  async checkPermissions(): Promise<void> {}

  async find(ids: readonly string[]): ReturnType<OutcomeStore['find']> {
    return { now: this.#now(), records: ids.map((id) => this.#byId.get(id) ?? this.#findMessage(id)) };
  }

  async stillWait(messages: readonly Mark[]): Promise<boolean[]> {
    return messages.map(({ id, serial }) => {
      const found = this.#findMessage(id);
      return found?.header?.serial === serial && found.isWaiting;
    });
  }

  async list(queue: string, query: OutcomeQuery): Promise<StateSnapshot<Outcome>> {
    const { isNewestFirst, after, offset = 0, limit, isBrief } = query;
    const sign = isNewestFirst ? -1 : 1;
    const page = this.#ofQueues([queue])
      .filter((outcome) => after === undefined || sign * compare(outcome, after) > 0)
      .sort((a, b) => sign * compare(a, b))
      .slice(offset, offset + limit);
    return { now: this.#now(), records: isBrief ? page.map(withoutValue) : page };
  }

  async oldest(): Promise<StateSnapshot<Outcome>> {
    const oldest = new Map<string, Outcome>();
    for (const outcome of this.#byId.values())
      if (compare(outcome, oldest.get(outcome.queue) ?? outcome) <= 0) oldest.set(outcome.queue, outcome);
    return { now: this.#now(), records: [...oldest.values()].map(withoutValue) };
  }

  async count(queues: readonly string[]): Promise<number> {
    return this.#ofQueues(queues).length;
  }

  async remove(queue: string, ids: readonly string[]): Promise<void> {
    for (const id of ids) if (this.#byId.get(id)?.queue === queue) this.#byId.delete(id);
  }

  #ofQueues(queues: readonly string[]): Outcome[] {
    return [...this.#byId.values()].filter(({ queue }) => queues.includes(queue));
  }
}

function withoutValue(outcome: Outcome): Outcome {
  return { ...outcome, value: '' };
}
