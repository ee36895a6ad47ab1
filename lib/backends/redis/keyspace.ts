import type { Argument, Purpose, RedisConnection } from './connection.js';
import { MAX_QUEUES } from './packed-arguments.js';
import { runScript } from './run-script.js';
import { SCRIPTS } from './scripts.generated.js';
import { replyCodeOf } from './server-errors.js';

export type ScriptRunner = typeof runScript<unknown>;
type ScriptName = keyof typeof SCRIPTS;

/**
 * The keys of one queue, which are a released format.
 *
 * | Key                          | Type   | Content                                                              |
 * | ---------------------------- | ------ | -------------------------------------------------------------------- |
 * | `pending`                    | list   | New jobs without a priority, key or tracking                         |
 * | `prioritized`, `group-ready` | zset   | Other ready jobs                                                     |
 * | `delayed`, `group-delayed`   | zset   | Jobs by due time in milliseconds                                     |
 * | `leased`, `group-leased`     | zset   | Delivery tokens by lease expiry                                      |
 * | `running`, `group-running`   | hash   | Running jobs by token                                                |
 * | `bodies`                     | hash   | Bodies over 2 KB                                                     |
 * | `unique`                     | hash   | Unique keys (SHA-256) and their jobs                                 |
 * | `locators`                   | hash   | Where each keyed or tracked job is, its claim, and notes of removals |
 * | `failed`                     | hash   | Failed jobs by id                                                    |
 * | `failed-index`               | zset   | Their ids by time in microseconds                                    |
 * | `outcomes`                   | hash   | Expiry and outcome by job id                                         |
 * | `outcome-times`              | zset   | Their ids by the time of the success                                 |
 * | `place`                      | string | A counter that orders jobs                                           |
 * | `paused`                     | string | Exists while paused                                                  |
 * | `pause-time`                 | hash   | The start of that pause                                              |
 * | `group-permits`              | zset   | Tokens and retries that hold a group                                 |
 * | `group-turns`, `group-sizes` | zset   | Groups by next turn, and by size                                     |
 * | `timers`                     | zset   | Rates, pauses and holds by end time                                  |
 * | `limits`                     | hash   | Limits, and their override with its time                             |
 */
export type QueueKey = (typeof SCRIPTS)[ScriptName]['keys'][number] | 'locators';

/** The keys that each script takes. See scripts/parts/locators-key.lua for the last one. */
const KEYS = Object.fromEntries(
  Object.entries(SCRIPTS).map(([name, { keys, source }]): [string, readonly QueueKey[]] => [
    name,
    source.includes('LOCATORS = KEYS[#KEYS]') ? [...keys, 'locators'] : keys,
  ]),
) as Record<ScriptName, readonly QueueKey[]>;

/** The hash tag keeps the keys of a queue on one cluster node. */
export function queueKey(prefix: string, queue: string, key: QueueKey | ''): string {
  return `${prefix}:{${queue}}:${key}`;
}

/** This queue need not exist. Its name only gives a check a key under the prefix. */
export const ANY_QUEUE = 'kinetis-doctor';

/** The set of all queues that were ever pushed to. */
export function registryKey(prefix: string): string {
  return `${prefix}:queues`;
}

export function notificationChannel(prefix: string): string {
  return `${prefix}:hints`;
}

/** Workers do not subscribe to it, because it names every job that finishes. */
export function resultsChannel(prefix: string): string {
  return `${prefix}:results`;
}

/** A queue is registered again after this long, in case the server was emptied. */
const REGISTER_EVERY_MS = 60_000;

/** SADD for a full server. It first removes a key that never exists; see scripts/parts/when-full.lua. */
const ADD_WHEN_FULL = "redis.call('DEL', KEYS[2]) return redis.call('SADD', KEYS[1], unpack(ARGV))";

/** The queues under one prefix. */
export class Keyspace {
  /** A script usually runs on the same keys as last time. */
  readonly #last: { [name in ScriptName]?: { queue: string; keys: string[] } } = {};
  readonly #registeredAt = new Map<string, number>();
  readonly #registering = new Map<string, Promise<void>>();

  constructor(
    readonly connection: RedisConnection,
    readonly prefix: string,
  ) {}

  /** Runs a script of `scripts/` on the keys of one queue. */
  run<Reply>(
    name: ScriptName,
    queue: string,
    args: readonly Argument[] = [],
    purpose: Purpose = 'call',
    run: ScriptRunner = runScript,
  ): Promise<Reply> {
    if (this.#last[name]?.queue !== queue)
      this.#last[name] = { queue, keys: KEYS[name].map((key) => queueKey(this.prefix, queue, key)) };
    return run(this.connection, SCRIPTS[name], this.#last[name].keys, args, purpose) as Promise<Reply>;
  }

  /** Runs a script that may be the first to write to its queue. */
  async registerAndRun(name: ScriptName, queue: string, args: readonly Argument[] = []): Promise<void> {
    await this.register([queue]);
    await this.run(name, queue, args);
  }

  /** Runs a script that takes the key `pending` of each queue. A cluster rejects it. */
  runOnMany<Reply>(
    name: ScriptName,
    queues: readonly string[],
    args: readonly Argument[],
    purpose: Purpose,
    run: ScriptRunner = runScript,
  ): Promise<Reply> {
    const keys = queues.map((queue) => queueKey(this.prefix, queue, 'pending'));
    return run(this.connection, SCRIPTS[name], keys, args, purpose) as Promise<Reply>;
  }

  isRegistered(queue: string): boolean {
    return (this.#registeredAt.get(queue) ?? -Infinity) >= performance.now() - REGISTER_EVERY_MS;
  }

  /** Adds queues to the registry. Call it before anything is written to them. */
  async register(queues: readonly string[]): Promise<void> {
    const due = queues.filter((queue) => !this.isRegistered(queue));
    while (due.length > 0) {
      const some = due.splice(0, MAX_QUEUES);
      const names = some.join(' ');
      await this.#registering.getOrInsertComputed(names, () =>
        this.#addToRegistry(some).finally(() => this.#registering.delete(names)),
      );
    }
  }

  async #addToRegistry(due: readonly string[]): Promise<void> {
    const now = performance.now();
    const key = registryKey(this.prefix);
    try {
      await this.connection.send('sadd', [key, ...due], 'write');
    } catch (error) {
      if (replyCodeOf(error) !== 'OOM') throw error;
      // Its hash tag is the registry's name, which puts both keys in one cluster slot.
      const absent = queueKey(this.prefix, key, 'paused');
      await this.connection.send('eval', [ADD_WHEN_FULL, 2, key, absent, ...due]);
    }
    for (const queue of due) this.#registeredAt.set(queue, now);
  }

  /** Returns every queue that was ever registered, sorted. */
  async queues(): Promise<readonly string[]> {
    const names = (await this.connection.send('smembers', [registryKey(this.prefix)])) as Buffer[];
    return names.map(String).sort();
  }
}
