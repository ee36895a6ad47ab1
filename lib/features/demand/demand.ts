import * as v from 'valibot';
import {
  canListQueues,
  InvalidQueueArgumentException,
  parseArgument,
  QUEUE_NAMES,
} from '../../contract/index.js';
import { BoundedCache } from '../../internal/bounded-cache.js';
import { type EntriesOf, must, strictOptions } from '../../internal/options.js';
import { type Feature, type QueueConnection, readEach } from '../../queue/index.js';
import { Limits } from '../limits/index.js';
import { hasOutboxRows } from '../outbox/index.js';
import { DueSchedules, Scheduler } from '../schedules/index.js';
import { readyInBlockedGroups } from './blocked-groups.js';
import { dueInboxRows, dueOutboxRows, dueTimers, type DueWork } from './due-work.js';
import { startable } from './startable.js';

/** The jobs of smaller groups count as if they had no limit. */
const MAX_GROUPS = 500;
const MAX_CACHED = 100;
/** How many queues are counted at a time. */
const PARALLEL = 4;

/** The options of `QueueAdmin.demand()`. */
export interface DemandOptions {
  /** Defaults to the queues of the registered jobs, and to those that are known to have work. */
  readonly queues?: readonly string[] | undefined;
  /** How long this process reuses a result. Defaults to 5 seconds. */
  readonly maxAgeSeconds?: number | undefined;
}

/** The demand of one queue. */
export interface QueueDemand {
  /** `startable` plus `running`. */
  readonly total: number;
  /** The jobs that could start now. They include due schedules, debounced jobs, and outbox and inbox rows. */
  readonly startable: number;
  /** Null if the backend cannot count them, as on RabbitMQ. */
  readonly running: number | null;
  /** The jobs that a pause or a limit holds back. */
  readonly held: number;
}

/**
 * The work that could start now, plus the running jobs. It is plain JSON.
 *
 * @publicApi
 */
export interface Demand {
  /** The figure to scale on: the totals of the queues, plus `background`. */
  readonly total: number;
  readonly queues: Readonly<Record<string, QueueDemand>>;
  /** The due tasks that any worker can do, such as handling the deadline of a batch, and inbox rows without a queue. */
  readonly background: number;
  /** The names of the schedules that wait for a worker. */
  readonly dueSchedules: readonly string[];
  /** An ISO 8601 time. */
  readonly measuredAt: string;
}

const OPTIONS = strictOptions({
  queues: v.optional(QUEUE_NAMES),
  maxAgeSeconds: v.optional(
    must('a number of seconds, 0 or more', v.pipe(v.number(), v.finite(), v.minValue(0))),
    5,
  ),
} satisfies EntriesOf<DemandOptions>);

/** Measures how much work one connection has for workers. */
export class DemandMeter implements Feature {
  /** The queues of the application's jobs. The CLI knows none. */
  registeredQueues: () => readonly string[] = () => [];
  readonly #connection: QueueConnection;
  /** By list of queues. `atMs` is Infinity while the measurement is in flight. */
  readonly #cache = new BoundedCache<string, { atMs: number; readonly demand: Promise<Demand> }>(MAX_CACHED);
  #schedules: DueSchedules | undefined;

  constructor(connection: QueueConnection) {
    this.#connection = connection;
  }

  close(): void {
    this.#cache.clear();
  }

  async read(options: DemandOptions): Promise<Demand> {
    const { queues, maxAgeSeconds } = parseArgument('demand()', OPTIONS, options);
    if (queues?.length === 0)
      throw new InvalidQueueArgumentException(
        'demand(): queues is empty. Name a queue, or leave the option out.',
      );
    const key = queues?.toSorted().join() ?? '';
    const cached = this.#cache.get(key);
    if (cached && maxAgeSeconds > 0 && performance.now() - cached.atMs < maxAgeSeconds * 1_000)
      return cached.demand;
    const inbox = dueInboxRows(this.#connection, queues, this.registeredQueues());
    const entry = { atMs: Infinity, demand: inbox.then((rows) => this.#measure(queues, rows)) };
    this.#cache.set(key, entry);
    entry.demand.then(
      () => (entry.atMs = performance.now()),
      () => (entry.atMs = -Infinity),
    );
    return entry.demand;
  }

  /** For a single worker, which may lack the classes of the inbox's rows. */
  readWithoutInbox(queues: readonly string[]): Promise<Demand> {
    return this.#measure(queues, []);
  }

  /** Due work is read before the queues, so that a job that moves in between is not missed. */
  async #measure(given: readonly string[] | undefined, inboxRows: readonly DueWork[]): Promise<Demand> {
    const connection = this.#connection;
    const measuredAt = new Date().toISOString();
    this.#schedules ??= new DueSchedules(connection.feature(Scheduler));
    const due = [
      ...inboxRows,
      ...(await dueTimers(connection, this.#schedules)),
      ...(await dueOutboxRows(connection)),
    ].filter(({ queue }) => queue === null || (given?.includes(queue) ?? true));
    const dueIn = (name: string | null): number =>
      due.filter(({ queue }) => queue === name).reduce((sum, { count = 1 }) => sum + count, 0);
    const names = [
      ...new Set([...(given ?? (await this.#knownQueues())), ...due.flatMap(({ queue }) => queue ?? [])]),
    ].sort();
    const entryOf = async (name: string) => [name, await this.#ofQueue(name, dueIn(name))] as const;
    const queues = await readEach(connection, names, entryOf, PARALLEL);
    return {
      total: queues.reduce((sum, [, { total }]) => sum + total, dueIn(null)),
      queues: Object.fromEntries(queues),
      background: dueIn(null),
      dueSchedules: due.flatMap(({ schedule }) => schedule ?? []).sort(),
      measuredAt,
    };
  }

  async #knownQueues(): Promise<readonly string[]> {
    const { backend, description } = this.#connection;
    const names = [...this.registeredQueues()];
    if (canListQueues(backend)) {
      for (const name of await this.#connection.queues())
        if (!(await hasOutboxRows(backend, name))) names.push(name);
    } else if (names.length === 0) {
      throw new InvalidQueueArgumentException(
        `demand(): ${description} cannot list its queues, and this process registers no job for it. Name them with ` +
          'the option queues, or with --queue in the CLI.',
      );
    }
    return names;
  }

  async #ofQueue(queue: string, due: number): Promise<QueueDemand> {
    const counts = await this.#connection.backend.count(queue);
    const { ready, reserved } = counts;
    if (ready + due === 0 && reserved !== null)
      return { total: reserved, startable: 0, running: reserved, held: 0 };
    const status = await this.#connection.feature(Limits).status(queue, MAX_GROUPS);
    // A limit that is reached says how many jobs run, even if the backend does not.
    const running =
      reserved ?? (status.heldBy === 'concurrency' ? (status.limits?.concurrency ?? null) : null);
    const blocked = await readyInBlockedGroups(this.#connection.backend, queue, counts, status);
    const free = startable(counts, due, status, blocked);
    return { total: free + (running ?? 0), startable: free, running, held: ready + due - free };
  }
}
