// The history has only the outcomes of jobs that are kept. So while a QueueEvents listens, producers and workers also write
// their events in pages, many to a request.
import { randomText } from '../../internal/random.js';
import { Wakeup } from '../../internal/time.js';
import { inParts } from '../../queue/index.js';
import { assertWritten, type Records } from '../../state/index.js';
import { isOutage } from '../connection/calls.js';
import { SharedInterval } from '../connection/shared-interval.js';

/** `text` is the result as JSON, or the reason of the failure. It is null for a result that is too large. */
export type Outcome = readonly [
  state: 'completed' | 'failed',
  id: string,
  text: string | null,
  trackedId: string | null,
  at?: number,
];

/** `order` sorts the events of all processes, and `time` is the writer's `performance.now()`. */
export type QueueEvent = readonly [
  name: string,
  jobId: string | null,
  args: object | null,
  order: number,
  time: number,
];

/** An event named `outcome` stands for the next of `outcomes`. */
export interface Page {
  readonly at: number;
  readonly outcomes: readonly Outcome[];
  readonly events: readonly QueueEvent[];
  /** The writer's time, shortly before `at`. */
  readonly time: number;
}

/** How long events are gathered: with a listener in this process, with one elsewhere, and without one. */
const NEARBY_MS = 10;
const WRITE_MS = 25;
const UNHEARD_MS = 250;
/** More events would outlive garbage collections, which slows a busy process. */
const MAX_WAITING = 1_000;
/** How long a page and the mark of a listener last. */
export const KEPT_MS = 60_000;
const MAX_BYTES = 256 * 1_024;
export const POLL_MS = 100;
const checks = new SharedInterval(POLL_MS);

/** Returns the events of a page that may have happened since a time of the store. */
export function eventsIn({ at, outcomes, events, time }: Page, since: number): QueueEvent[] {
  const rest = outcomes.values();
  return events
    .map((event) => mapOutcome(event, () => rest.next().value ?? null))
    .filter((event) => at + 1 - (time - event[4]) >= since);
}

export class EventPages {
  /** The last look has found a listener. */
  isHeard = true;
  /** The listeners that share this binding. They poll as soon as it has written a page. */
  readonly nearby = new Set<Wakeup>();
  readonly #wakeup = new Wakeup();
  #waiting: QueueEvent[] = [];
  #writing: Promise<void> | undefined;
  #flushes: (() => void)[] = [];
  #order = 0;
  #lastAt = 0;

  constructor(
    readonly pages: Records<Page>,
    readonly listeners: Records<object>,
    private readonly onError: (error: unknown) => void,
  ) {}

  /**
   * Wakes a listener every `POLL_MS` while its queue has pages, until the returned function is called. All the queues of a
   * connection share the request that finds this out.
   */
  watch(queue: string, wakeup: Wakeup): () => void {
    const { client, kind } = this.pages;
    let hasPages = false;
    let isChecking = false;
    const check = async (): Promise<void> => {
      const hadPages = hasPages;
      if (hadPages) wakeup.wake();
      if (isChecking) return;
      isChecking = true;
      // The listener's own poll reports an error.
      hasPages = await client.mayHaveAny(kind, queue).catch(() => true);
      isChecking = false;
      if (hasPages && !hadPages) wakeup.wake();
    };
    const stop = checks.join(client, () => void check());
    this.nearby.add(wakeup);
    return () => {
      stop();
      this.nearby.delete(wakeup);
    };
  }

  /** Call it before a change that makes a job ready, so that its event comes before those of a worker. */
  nextOrder(notBefore = 0): number {
    return (this.#order = Math.max(Date.now(), notBefore, this.#order + 2 ** -10));
  }

  publish(name: string, jobId: string | null, args?: object, order = this.nextOrder()): void {
    this.#waiting.push([name, jobId, args ?? null, order, Math.ceil(performance.now())]);
    if (this.#waiting.length === MAX_WAITING) this.#wakeup.wake();
    this.#writing ??= this.#writeAll();
  }

  /** A listener makes two events of it. */
  added(jobId: string, name: string, dueAt?: number, order?: number): void {
    this.publish('stored', jobId, [name, dueAt], order);
  }

  /** Writes the waiting events now, and does not wait out an outage. */
  async flush(): Promise<void> {
    if (this.#writing === undefined) return;
    this.#wakeup.wake();
    await new Promise<void>((resolve) => this.#flushes.push(resolve));
  }

  async #writeAll(): Promise<void> {
    while (this.#waiting.length + this.#flushes.length > 0) {
      if (this.#flushes.length === 0)
        await this.#wakeup.wait(this.nearby.size > 0 ? NEARBY_MS : this.isHeard ? WRITE_MS : UNHEARD_MS);
      const [events, flushes] = [this.#waiting.splice(0), this.#flushes.splice(0)];
      const [id, until] = [randomText(12, 'hex'), performance.now() + KEPT_MS];
      const mayRepeat = (error: unknown): boolean => {
        if (!isOutage(error)) this.onError(error);
        return (
          isOutage(error) &&
          this.isHeard &&
          flushes.length + this.#flushes.length === 0 &&
          performance.now() < until
        );
      };
      while (events.length > 0 && (await this.#write(id, events).catch(mayRepeat)))
        await this.#wakeup.wait(UNHEARD_MS);
      for (const { wake } of this.nearby) wake();
      for (const resolve of flushes) resolve();
    }
    this.#writing = undefined;
  }

  async #write(id: string, all: readonly QueueEvent[]): Promise<void> {
    const time = Math.floor(performance.now());
    const { record, now } = await this.listeners.read('');
    this.isHeard = record !== null;
    if (!this.isHeard) return;
    const sizeOf = (event: QueueEvent) => Buffer.byteLength(JSON.stringify(event));
    for (const [index, part] of inParts(all.map(bounded), { maxSize: MAX_BYTES, sizeOf }).entries()) {
      const outcomes = part.filter(([name]) => name === 'outcome').map((event) => event[2] as Outcome);
      const events = part.map((event) => mapOutcome(event, () => null));
      this.#lastAt = Math.max(now, this.#lastAt + 1);
      const page = { at: this.#lastAt, outcomes, events, time };
      assertWritten([await this.pages.client.write(this.pages.creationOf(id + index, page))]);
    }
  }
}

function mapOutcome(event: QueueEvent, map: (outcome: Outcome) => object | null): QueueEvent {
  const [name, jobId, args, ...rest] = event;
  return name === 'outcome' ? [name, jobId, map(args as Outcome), ...rest] : event;
}

function bounded(event: QueueEvent): QueueEvent {
  return mapOutcome(event, (outcome) =>
    Buffer.byteLength(outcome[2] ?? '') > MAX_BYTES ? outcome.with(2, null) : outcome,
  );
}
