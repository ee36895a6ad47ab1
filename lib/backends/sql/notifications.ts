import { NotificationThrottle, type Notifier } from '../../internal/notifier.js';
import { endsWithin } from '../../internal/deadline.js';
import type { SqlGate } from './sql-client.js';

export interface HintOptions {
  readonly gate: SqlGate;
  readonly notifier: Notifier;
  /** False where connections go through a pooler that passes no hints on: nothing is told or heard. */
  readonly enabled: boolean;
  readonly warn: (message: string) => void;
}

/** How long `close()` waits for the last notifications to be sent, in milliseconds. */
const CLOSE_TIMEOUT_MS = 1_000;

const UNDELIVERABLE =
  'sql(): notifications do not reach this worker, probably because it connects through a pooler in transaction mode. It ' +
  'polls every second instead. Connect it directly to PostgreSQL for faster pickup, or set `notify: false` ' +
  '(QUEUE_DB_NOTIFY=false) to turn this warning off.';

type Listening = { close(): Promise<void> } | undefined;

/**
 * Tells waiting workers of other processes about work, and hears of theirs, where the database passes that on. The first
 * hint of a queue goes at once; those of the next moments become one, for PostgreSQL lets one transaction with a hint commit
 * at a time. A hint may be lost, and then costs the pause.
 */
export class Hints {
  // NOTIFY makes commits wait for each other.
  private readonly pace = new NotificationThrottle((queue) => this.sendNow(queue), 10);
  private listening: Promise<Listening> | undefined;
  private tells: boolean;

  constructor(private readonly options: HintOptions) {
    this.tells = options.enabled;
  }

  /** Call when somebody waits for work. Listens from the first call on; nobody waits for that. */
  listen(): void {
    if (this.options.enabled) this.listening ??= this.startListening();
  }

  /** Call after work was stored. */
  tell(queue: string): void {
    if (this.tells) this.pace.notify(queue);
  }

  /** Those of the queues whose hint the caller sends by itself, now, with what it stores. */
  claim(queues: Iterable<string>): ReadonlySet<string> {
    return this.pace.claim(this.tells ? queues : []);
  }

  /** Sends what is due, and stops to listen. */
  async close(): Promise<void> {
    const stopped = this.listening?.then((listener) => listener?.close());
    await endsWithin(CLOSE_TIMEOUT_MS, Promise.all([this.pace.close(), stopped]));
  }

  private async sendNow(queue: string): Promise<void> {
    const { gate } = this.options;
    const { hint } = (await gate.database()).dialect;
    if (hint === null) this.tells = false;
    else await gate.session((session) => hint.send(session, queue));
  }

  private async startListening(): Promise<Listening> {
    const { gate, notifier, warn } = this.options;
    try {
      const { listen } = await gate.database();
      return listen?.(
        (queue) => (queue === null ? notifier.notifyAll() : notifier.notify(queue)),
        () => warn(UNDELIVERABLE),
      );
    } catch {
      // The database cannot be reached: the next wait tries again.
      this.listening = undefined;
      return undefined;
    }
  }
}
