import { endsWithin } from '../../internal/deadline.js';
import { NotificationThrottle, Notifier } from '../../internal/notifier.js';
import type { NotifyOptions } from './dialects/sql-dialect.js';
import type { SqlClient } from './sql-client.js';
import type { SqlSettings } from './sql.options.js';
import { Standby } from './standby.js';

/** How often an idle worker polls by default, in case it missed a notification. */
const POLL_SECONDS = 1;
/** The same on a database without notifications. A poll of an empty queue reads one index entry. */
const POLL_WITHOUT_NOTIFICATIONS_SECONDS = 0.1;

/**
 * One job is often followed by another, so a worker that no server notifies polls more often just after a job. It waits for
 * a share of the time since that job, and at least for a share of the idle interval: by default 5 ms on MySQL, and 1 ms on
 * SQLite. There, the watch of the file takes over after `forMs`.
 */
const POLLS_AFTER_WORK = {
  mysql: { ofElapsed: 1 / 2, ofInterval: 1 / 20, forMs: Infinity },
  sqlite: { ofElapsed: 1 / 8, ofInterval: 1 / 1_000, forMs: 100 },
  postgresql: null,
};

const STREAM = { gapMs: 0.5, afterMs: 20 };

/** So many queue names fit into the 8,000 bytes of a notification. */
const MAX_ANNOUNCED_QUEUES = 90;

/** How long `close()` waits for the last notifications to be sent. */
const CLOSE_TIMEOUT_MS = 1_000;

const UNDELIVERABLE =
  'sql(): notifications do not reach this worker, probably because it connects through a pooler in transaction mode. It ' +
  'polls instead. Connect it directly to PostgreSQL for faster pickup, or set `notify: false` ' +
  'in sql() to turn this warning off. If variables configure the connection, set QUEUE_DB_NOTIFY=false instead.';

type Listener = { close(): Promise<void> } | undefined;

/**
 * Wakes idle workers when a queue has new jobs: those of this process, and on PostgreSQL also those of others. A lost
 * notification delays a job until the next poll.
 */
export class Notifications {
  /** Wakes the workers of this process. */
  readonly local = new Notifier();
  /** PostgreSQL commits only one transaction with a NOTIFY at a time. */
  readonly #throttle = new NotificationThrottle((queue) => this.#send(queue), 10);
  /** The topics of this process for the messages that do not name a queue. */
  readonly topics = new Map<string, string>();
  readonly #client: SqlClient;
  readonly #warn: (message: string) => void;
  readonly #idlePollSeconds: number | undefined;
  readonly #standby = new Standby((queue) => this.local.notify(queue));
  /** The number of messages received so far, and what it was after the last notification of each unannounced queue. */
  #received = 0;
  readonly #notifiedAt = new Map<string, number>();
  /** The last announcement of this worker until it comes back, and the value of `#received` before its poll. */
  #announcement: { readonly text: string; readonly since: number } | undefined;
  /** When a poll last found a job in each queue. */
  readonly #foundAt = new Map<string, number>();
  /** The queues whose last announcement came from this worker. */
  readonly #announcedLast = new Set<string>();
  readonly #onDuty = new Set<string>();
  #pushedAt = -Infinity;
  #pushingSince = 0;
  #isEnabled: boolean;
  #listening: Promise<Listener> | undefined;

  constructor(client: SqlClient, settings: SqlSettings, warn: (message: string) => void) {
    this.#client = client;
    this.#isEnabled = settings.notify;
    this.#idlePollSeconds = settings.idlePollSeconds;
    this.#warn = warn;
  }

  /** The longest time between two polls of an idle worker. */
  get pollSeconds(): number {
    const hasNotifications = this.#client.opened?.listen !== null;
    return this.#idlePollSeconds ?? (hasNotifications ? POLL_SECONDS : POLL_WITHOUT_NOTIFICATIONS_SECONDS);
  }

  /** Returns how long a worker that has found these queues empty waits for a notification before it polls again. */
  nextPollInMs(queues: readonly string[]): number {
    const intervalMs = this.pollSeconds * 1_000;
    const { opened } = this.#client;
    const polls = opened && POLLS_AFTER_WORK[opened.dialect.name];
    if (polls === null) return intervalMs;
    const elapsedMs =
      performance.now() - Math.max(...queues.map((queue) => this.#foundAt.get(queue) ?? -Infinity));
    if (elapsedMs >= polls.forMs) return intervalMs;
    return Math.min(intervalMs, Math.max(intervalMs * polls.ofInterval, elapsedMs * polls.ofElapsed));
  }

  foundWork(queue: string): void {
    this.#foundAt.set(queue, performance.now());
    this.#standby.foundWork();
  }

  /** Returns a function to call with the queues that the poll leaves empty. It tells other idle workers not to poll (ADR 0053). */
  beforePoll(queues: readonly string[]): (emptied?: readonly string[]) => void {
    this.local.beforePoll(queues);
    const since = this.#received;
    return (emptied = queues) => this.#announce(emptied, since);
  }

  /**
   * Call before a poll that includes limits or groups, because it can outlast the delay of the workers on standby. The worker
   * that announced a queue last announces it again at once, and is then on duty for it.
   */
  announceEarly(queues: readonly string[]): void {
    const own = queues.filter((queue) => this.#announcedLast.has(queue) && this.#notifiedAt.has(queue));
    for (const queue of own) this.#onDuty.add(queue);
    this.#announce(own, this.#received);
  }

  /** Being on duty means that workers on standby may rely on this process to poll the queue, as when a limit ends. */
  setOnDuty(queue: string, isOnDuty: boolean): void {
    if (isOnDuty) this.#onDuty.add(queue);
    else this.#onDuty.delete(queue);
  }

  /** Call when this process may not poll these queues again soon. It wakes other workers for those that it was on duty for. */
  handOver(queues: Iterable<string> = this.#onDuty): void {
    for (const queue of queues) {
      if (!this.#onDuty.delete(queue)) continue;
      this.#announcedLast.delete(queue);
      this.publish(queue);
    }
  }

  listen(): void {
    if (this.#isEnabled) this.#listening ??= this.#startListening();
  }

  /** Wakes the workers of all processes. */
  notify(queue: string): void {
    this.local.notify(queue);
    this.publish(queue);
  }

  /** Wakes the workers of other processes. */
  publish(queue: string): void {
    if (this.#isEnabled) this.#throttle.notify(queue);
  }

  /** Publishes a push that began at `startedAt`. Pushes without a pause are a stream, even if each commit is slow. */
  pushed(queue: string, startedAt: number): void {
    if (startedAt - this.#pushedAt > STREAM.gapMs) this.#pushingSince = startedAt;
    this.#pushedAt = performance.now();
    if (this.#isEnabled) this.#throttle.notify(queue, startedAt - this.#pushingSince > STREAM.afterMs);
  }

  /** Runs and publishes a push that can notify in its own transaction. It must have committed when its promise resolves. */
  async duringPush<T>(queues: ReadonlySet<string>, push: (options: NotifyOptions) => Promise<T>): Promise<T> {
    const startedAt = performance.now();
    const admitted = this.#throttle.admit(this.#isEnabled ? queues : []);
    let hasYielded = false;
    const result = await push({ notify: admitted, onYield: () => (hasYielded = true) });
    for (const queue of queues) {
      if (!admitted.has(queue)) this.pushed(queue, startedAt);
      else if (hasYielded) this.#throttle.notifyNow(queue);
    }
    return result;
  }

  /** Sends the notifications that were held back, and stops listening. */
  async close(): Promise<void> {
    this.handOver();
    const stopped = this.#listening?.then((listener) => listener?.close());
    await endsWithin(CLOSE_TIMEOUT_MS, Promise.all([this.#throttle.close(), stopped]));
    this.#standby.close();
  }

  /** `since` is the value of `#received` before the poll. */
  #announce(queues: readonly string[], since: number): void {
    if (this.#announcement !== undefined) return;
    const covered = queues
      .filter((queue) => (this.#notifiedAt.get(queue) ?? Infinity) <= since)
      .slice(0, MAX_ANNOUNCED_QUEUES);
    const text = this.#standby.announcementOf(covered);
    if (text === null) return;
    for (const queue of covered) this.#announcedLast.add(queue);
    this.#announcement = { text, since };
    this.#send(text).catch(() => (this.#announcement = undefined));
  }

  /** A message is a queue's name or an announcement. Null means that messages may have been missed. */
  #receive(message: string | null): void {
    const announcement = this.#announcement;
    if (message === null || message === announcement?.text) this.#announcement = undefined;
    if (message === null) return this.local.notifyAll();
    this.#received += 1;
    const announced = message.split(' ').slice(1);
    if (announced.length === 0) this.#notifiedAt.set(message, this.#received);
    this.#standby.receive(message);
    for (const queue of announced) {
      // This worker's announcement has made the others drop a notification that came after its poll, so that is sent again.
      if (message === announcement?.text && (this.#notifiedAt.get(queue) ?? 0) > announcement.since)
        this.notify(queue);
      if (announcement === undefined) this.#announcedLast.delete(queue);
      if (this.#announcement === undefined) this.#notifiedAt.delete(queue);
    }
  }

  async #send(message: string): Promise<void> {
    const { dialect } = await this.#client.database();
    if (dialect.notify === undefined) this.#isEnabled = false;
    else await this.#client.session(async (session) => dialect.notify?.(session, message));
  }

  async #startListening(): Promise<Listener> {
    try {
      const { listen } = await this.#client.database();
      return listen?.(
        (message) => this.#receive(message && (this.topics.get(message) ?? message)),
        () => this.#warn(UNDELIVERABLE),
      );
    } catch {
      // The database is unreachable. The next wait tries again.
      this.#listening = undefined;
      return undefined;
    }
  }
}
