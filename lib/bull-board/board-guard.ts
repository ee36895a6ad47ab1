import { Logger } from '@nestjs/common';
import {
  InvalidQueueArgumentException,
  type JobPage,
  MAX_FAILED_SCAN,
  type PageQuery,
  QueueNotAdministrableException,
  QueueNotClearableException,
} from '../contract/index.js';
import { within } from '../internal/deadline.js';
import { errorText, type SafeError, safeError } from '../queue/index.js';

/** Bull Board polls every few seconds, so a repeated error is logged at most this often. */
const LOG_INTERVAL_MS = 60_000;
/** The messages of these errors never contain a host or a password, so Bull Board may show them. */
const SAFE_ERRORS = [
  QueueNotAdministrableException,
  QueueNotClearableException,
  InvalidQueueArgumentException,
];

/** An error for the user of Bull Board. Bull Board sends its `statusCode` and `message` to the browser. */
export class BoardError extends Error {
  override readonly name = 'BoardError';
  readonly code = 'QUEUE_BOARD_REFUSED';

  constructor(
    message: string,
    readonly statusCode = 400,
  ) {
    super(message);
  }
}

/** Limits the time of Bull Board's requests to one server, logs their errors, and keeps secrets out of the browser. */
export class BoardGuard {
  /** Why the server could not be read. */
  readError: SafeError | null = null;
  readonly #subject: string;
  readonly #timeoutMs: number;
  readonly #logger = new Logger('KinetisQueue');
  #lastLogged = { error: '', atMs: -Infinity };

  /** `subject` names what is read, for the log. */
  constructor(subject: string, timeoutMs: number) {
    this.#subject = subject;
    this.#timeoutMs = timeoutMs;
  }

  /** The first read of each refresh. If it succeeds, it resets `readError`. */
  refresh<T>(read: () => Promise<T>): Promise<T | null> {
    return this.read(async () => {
      const result = await read();
      this.readError = null;
      return result;
    });
  }

  /** Returns null and sets `readError` instead of throwing. */
  async read<T>(read: () => Promise<T>): Promise<T | null> {
    try {
      return await within(this.#timeoutMs, read());
    } catch (error) {
      this.readError = safeError(error);
      const atMs = performance.now();
      if (
        this.readError.error !== this.#lastLogged.error ||
        atMs - this.#lastLogged.atMs >= LOG_INTERVAL_MS
      ) {
        this.#lastLogged = { error: this.readError.error, atMs };
        this.#log('read', error);
      }
      return null;
    }
  }

  /** Throws only `BoardError`. */
  async act<T>(action: () => Promise<T>): Promise<T> {
    try {
      return await action();
    } catch (error) {
      if (error instanceof BoardError) throw error;
      if (SAFE_ERRORS.some((type) => error instanceof type)) throw new BoardError((error as Error).message);
      this.#log('complete an action on', error);
      throw new BoardError(safeError(error).message, 503);
    }
  }

  #log(verb: string, error: unknown): void {
    const { message, stack = message } = errorText(error);
    this.#logger.error(`Bull Board could not ${verb} ${this.#subject}.`, stack);
  }
}

/** Follows cursors, and returns the entries from position `start` up to `until`. */
export async function readRange<Entry>(
  start: number,
  until: number,
  list: (query: PageQuery) => Promise<JobPage<Entry>>,
): Promise<Entry[]> {
  const found: Entry[] = [];
  let from: { cursor?: string } = {};
  for (let position = 0; position < until;) {
    const page = await list({ limit: Math.min(MAX_FAILED_SCAN, until - position), ...from });
    found.push(...page.jobs.slice(Math.max(start - position, 0)));
    position += page.jobs.length;
    if (page.cursor === null) break;
    from = { cursor: page.cursor };
  }
  return found;
}
