import { type NewJob, UnserializableJobException } from '../../contract/index.js';
import { RedisConnection } from './connection.js';
import { queueKey } from './keyspace.js';
import { isLargerThan } from './member.js';
import type { RedisSettings } from './redis.options.js';
import { isReply, isTimeout, NoResponse } from './server-errors.js';

/** The query buffer holds some bytes of the protocol in addition to an argument. */
const MARGIN_BYTES = 1_024;
/** The settings that limit one argument, each with its margin. */
const SETTINGS = { 'proto-max-bulk-len': 0, 'client-query-buffer-limit': MARGIN_BYTES } as const;
/** Neither setting can be lower than 1 MB. */
const ALWAYS_ACCEPTED_BYTES = 1_024 * 1_024 - MARGIN_BYTES;

/**
 * Finds jobs that are too large for the server before they are sent. Redis closes the connection that carries such a job,
 * which would leave the outcome of every other command on it unknown.
 */
export class SizeLimit {
  readonly #connection: RedisConnection;
  readonly #settings: RedisSettings;
  #acceptedBytes = ALWAYS_ACCEPTED_BYTES;

  constructor(connection: RedisConnection, settings: RedisSettings) {
    this.#connection = connection;
    this.#settings = settings;
  }

  /** Whether the job is larger than the server is known to accept. */
  readonly needsCheck = ({ body }: Pick<NewJob, 'body'>): boolean => isLargerThan(this.#acceptedBytes, body);

  /** Returns the error for the first job that is too large, or null. Rejects as `RedisConnection.send()` does. */
  async check(
    jobs: readonly Pick<NewJob, 'id' | 'queue' | 'body'>[],
    action: string,
  ): Promise<UnserializableJobException | null> {
    for (const job of jobs) {
      if (!this.needsCheck(job)) continue;
      const bytes = Buffer.byteLength(job.body);
      const limit = await this.#exceededLimit(job.queue, bytes);
      if (limit === null) continue;
      const others =
        jobs.length > 1 ? ` The other jobs of this call for the queue were not stored either.` : '';
      return new UnserializableJobException(
        `${action}: the job ${job.id} was not stored, because its ${bytes} bytes do not fit the Redis server's ${limit}.` +
          `${others} Raise the limit, or store large data elsewhere and pass a reference.`,
      );
    }
    return null;
  }

  /** A connection that the server closed may mean that a limit was lowered. */
  forgetAfter(error: unknown): void {
    if (closedByServer(error)) this.#acceptedBytes = ALWAYS_ACCEPTED_BYTES;
  }

  async #exceededLimit(queue: string, bytes: number): Promise<string | null> {
    const [lowest] = await this.#configuredLimits();
    if (lowest !== undefined) {
      this.#acceptedBytes = lowest.bytes;
      return bytes > lowest.bytes ? `${lowest.name} of ${lowest.value} bytes` : null;
    }
    // The second try distinguishes a limit from a connection that was lost by chance.
    if (!(await this.#accepts(queue, bytes)) && !(await this.#accepts(queue, bytes))) {
      return Object.keys(SETTINGS).join(' or ');
    }
    this.#acceptedBytes = Math.max(this.#acceptedBytes, bytes);
    return null;
  }

  /** Lowest first. Empty if the server does not show them, as many hosted ones do not. */
  async #configuredLimits(): Promise<{ name: string; value: number; bytes: number }[]> {
    const limits = await Promise.all(
      Object.entries(SETTINGS).map(async ([name, overhead]) => {
        const reply = await this.#connection.send('config', ['GET', name]).catch((error: unknown) => {
          if (!isReply(error)) throw error;
        });
        const value = Number(Array.isArray(reply) ? reply[1] : undefined);
        return { name, value, bytes: value - overhead };
      }),
    );
    return limits.every(({ value }) => value > 0) ? limits.toSorted((a, b) => a.bytes - b.bytes) : [];
  }

  /** Sends an argument of this size in a command that changes nothing, over a separate connection. */
  async #accepts(queue: string, bytes: number): Promise<boolean> {
    const key = queueKey(this.#settings.prefix, queue, 'bodies');
    const probe = new RedisConnection(this.#settings);
    try {
      await probe.send('hexists', [key, '']);
      return await probe.send('hexists', [key, Buffer.alloc(bytes + MARGIN_BYTES)]).then(
        () => true,
        (error: unknown) => {
          if (!closedByServer(error)) throw error;
          return false;
        },
      );
    } finally {
      await probe.close();
    }
  }
}

function closedByServer(error: unknown): boolean {
  if (isReply(error)) return error.message.includes('Protocol error');
  return error instanceof NoResponse && error.sent && !isTimeout(error.cause);
}
