import { AssertionError } from 'node:assert';
import * as v from 'valibot';
import { pagesOf, queuedSource } from '../../api/index.js';
import { MemoryBackend } from '../../backends/memory/memory-backend.js';
import {
  canBrowse,
  InvalidQueueArgumentException,
  LIMIT,
  parseArgument,
  type StoredJob,
} from '../../contract/index.js';
import { outboxOf, Relay } from '../../features/outbox/index.js';
import { type EntriesOf, strictOptions } from '../../internal/options.js';
import type { QueueApplication } from '../../module/queue-application.js';
import type { QueueConnection } from '../../queue/index.js';
import { RecordedConnection } from '../recorded/record-queues.js';
import {
  applicationOf,
  type ApplicationUnderTest,
  type JobOutcome,
  ObservedWorker,
} from './observed-worker.js';
import { fireFollowUpTimers, nextDebounced, nextStepTime } from './timers.js';

/**
 * Options of `drain()`.
 *
 * @publicApi
 */
export interface DrainOptions {
  /** Runs only the jobs of this connection. Defaults to all connections. */
  readonly connection?: string;
  /**
   * Also runs delayed jobs, including retries, deferrals and debounced jobs, in order of due time and without waiting. On recorded queues
   * it also skips the wait for a rate limit, a timed pause, or the sleep or backoff of a step. Defaults to false.
   */
  readonly delayed?: boolean;
  /** More deliveries than this count as an endless loop. Defaults to 1,000. */
  readonly maxJobs?: number;
  /** The max attempts of a job that sets none. Defaults to 0, which means a single attempt. */
  readonly maxAttempts?: number;
}

const OPTIONS = strictOptions({
  connection: v.optional(v.unknown()),
  delayed: v.optional(v.unknown()),
  maxJobs: v.optional(LIMIT, 1_000),
  maxAttempts: v.optional(v.any()),
} satisfies EntriesOf<DrainOptions>);

/**
 * Runs every pushed job, one at a time, including the jobs, chains and callbacks that follow. When no job is ready, it returns
 * the outcome of each delivery, in order. A job that throws does not end it, so check the outcomes. It works with recorded
 * queues, and with backends that can list their queues, such as `memory()`.
 *
 * @throws AssertionError after more than `maxJobs` deliveries
 * @throws InvalidQueueArgumentException for an unknown connection, one that an in-app worker serves, or `delayed` on a
 * backend that cannot list jobs
 * @throws JobDeclarationException if a registered job has no handler
 * @throws QueueNotAdministrableException if the backend cannot list queues
 * @throws QueueConfigurationException if the application has no queues
 * @publicApi
 */
export async function drain(app: ApplicationUnderTest, options: DrainOptions = {}): Promise<JobOutcome[]> {
  const application = applicationOf(app, 'drain()');
  const { delayed, maxJobs, maxAttempts } = parseArgument('drain()', OPTIONS, options);
  const connections = connectionsOf(application, options.connection);
  for (const connection of connections) {
    assertNoWorker(application, connection);
    if (delayed) assertBrowsable(connection);
  }
  application.jobs.scopes.assertHandlers(application.jobs.registry.definitions());
  const clock = connections.find((connection) => connection instanceof RecordedConnection)?.record;
  const workers = connections.map((each) => new ObservedWorker(application, each, clock, maxAttempts));
  const outcomes: JobOutcome[] = [];
  for (;;) {
    for (let next = await runNext(workers); next !== null; next = await runNext(workers)) {
      outcomes.push(next);
      if (outcomes.length > maxJobs) throw endless(outcomes, maxJobs);
    }
    if ((await Promise.all(connections.map(fireFollowUpTimers))).includes(true)) continue;
    if (!(await advanceToNext(connections, Boolean(delayed)))) return outcomes;
  }
}

/** A `sync()` connection has already run its jobs. It is skipped, or rejected if it was named. */
function connectionsOf(
  { connections }: QueueApplication,
  name: string | undefined,
): readonly QueueConnection[] {
  if (name === undefined) return connections.all().filter(({ backend }) => backend.capabilities.delivers);
  const connection = connections.get(name);
  connection.assertDelivers();
  return [connection];
}

async function runNext(workers: readonly ObservedWorker[]): Promise<JobOutcome | null> {
  for (const worker of workers) {
    const { connection } = worker;
    await worker.convertInbox();
    await relayOutbox(connection);
    for await (const queue of readyQueues(connection)) {
      const outcome = heldMs(connection, queue) > 0 ? null : await worker.next(queue);
      if (outcome !== null) return outcome;
    }
  }
  return null;
}

/** Does what a worker's relay would do, and throws the error of a job that it could not relay. */
async function relayOutbox(connection: QueueConnection): Promise<void> {
  const outbox = outboxOf(connection);
  if (outbox === null) return;
  const errors: unknown[] = [];
  const relay = new Relay(connection, outbox, {
    succeeded: () => undefined,
    failed: (_, error) => errors.push(error),
    rejected: (_, __, error) => errors.push(error),
  });
  while (await relay.relayOnce());
  if (errors.length > 0) throw errors[0];
}

/** Both would take jobs, which would make the test flaky. */
function assertNoWorker({ workers }: QueueApplication, { name }: QueueConnection): void {
  if (!workers.all().some(({ connection, isStarted }) => isStarted && connection === name)) return;
  throw new InvalidQueueArgumentException(
    `drain(): an in-app worker already serves the connection "${name}". Use recordQueues(), or leave out the ` +
      "module's `worker` option in this test.",
  );
}

function assertBrowsable({ name, backend }: QueueConnection): void {
  if (canBrowse(backend)) return;
  throw new InvalidQueueArgumentException(
    `drain(): the "${backend.driver}" backend of the connection "${name}" cannot list delayed jobs. Leave out the ` +
      'option `delayed`, or use recordQueues().',
  );
}

function endless(outcomes: readonly JobOutcome[], maxJobs: number): AssertionError {
  const counts = new Map<string, number>();
  for (const { job, queue } of outcomes) {
    const place = `${job} on "${queue}"`;
    counts.set(place, (counts.get(place) ?? 0) + 1);
  }
  const most = [...counts].toSorted(([, a], [, b]) => b - a).slice(0, 3);
  return new AssertionError({
    message:
      `drain(): jobs are still ready after ${maxJobs} deliveries. These ran most often: ` +
      `${most.map(([place, count]) => `${place} (${count})`).join(', ')}. Does a job push or defer itself endlessly? ` +
      'If not, raise maxJobs.',
    stackStartFn: drain,
  });
}

/** The queues with a ready job, in alphabetical order with `default` last. */
async function* readyQueues(connection: QueueConnection): AsyncGenerator<string> {
  const queues = await connection.queues();
  const ordered = queues.toSorted((a, b) => Number(a === 'default') - Number(b === 'default'));
  for (const queue of ordered) {
    const { ready, paused } = await connection.counts(queue);
    if (ready > 0 && !paused) yield queue;
  }
}

/** How long a limit holds back the ready jobs of a queue. On other backends than memory, only a poll can tell. */
function heldMs({ backend }: QueueConnection, queue: string): number {
  return backend instanceof MemoryBackend ? backend.msUntilDue([queue]) : 0;
}

/** Moves the recorded clock to when a limit next lets a job start, if that is before `latest`. */
async function advanceToLimit(connections: readonly QueueConnection[], latest: number): Promise<boolean> {
  const recorded = connections.filter((connection) => connection instanceof RecordedConnection);
  const record = recorded[0]?.record;
  if (record === undefined) return false;
  let waitMs = Infinity;
  for (const connection of recorded)
    for await (const queue of readyQueues(connection)) waitMs = Math.min(waitMs, heldMs(connection, queue));
  const time = record.clock.now() + Math.ceil(waitMs);
  if (waitMs <= 0 || time >= latest) return false;
  record.advanceTo(time);
  return true;
}

/** A job that is not ready yet. `promote()` makes it ready, and returns false if it could not. */
interface Upcoming {
  readonly connection: QueueConnection;
  readonly dueAt: number;
  promote(): Promise<boolean> | boolean;
}

/** Makes the next delayed, debounced or limited job ready. Without `delayed`, that is only a debounced job that is due. */
async function advanceToNext(connections: readonly QueueConnection[], delayed: boolean): Promise<boolean> {
  const upcoming: Upcoming[] = [];
  for (const connection of connections) {
    const { backend } = connection;
    const debounced = await nextDebounced(connection);
    if (debounced !== null && (delayed || debounced.isDue)) upcoming.push({ connection, ...debounced });
    if (delayed && connection instanceof RecordedConnection) {
      const dueAt = await nextStepTime(
        connection,
        new Set(connection.record.pushes.map(({ queue }) => queue)),
      );
      if (dueAt < Infinity)
        upcoming.push({ connection, dueAt, promote: () => fireFollowUpTimers(connection) });
    }
    for (const job of delayed ? await delayedJobs(connection) : []) {
      // The clock of a recorded queue makes the job ready.
      const promote = () =>
        connection instanceof RecordedConnection ||
        (canBrowse(backend) && backend.promoteJob(job.queue, job.id));
      upcoming.push({ connection, dueAt: job.dueAt?.getTime() ?? 0, promote });
    }
  }
  const [next] = upcoming.toSorted((a, b) => a.dueAt - b.dueAt);
  if (delayed && (await advanceToLimit(connections, next?.dueAt ?? Infinity))) return true;
  if (next?.connection instanceof RecordedConnection) next.connection.record.advanceTo(next.dueAt);
  return next?.promote() ?? false;
}

async function delayedJobs(connection: QueueConnection): Promise<readonly StoredJob[]> {
  const { backend } = connection;
  if (!canBrowse(backend)) return [];
  const found: StoredJob[] = [];
  for (const queue of await connection.queues()) {
    if ((await connection.counts(queue)).paused) continue;
    for await (const { jobs } of pagesOf(queuedSource(backend, queue, 'delayed'))) found.push(...jobs);
  }
  return found;
}
