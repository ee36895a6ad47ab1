import type { Argument, RedisConnection } from '../connection.js';
import { runScript } from '../keyspace.js';
import type { RedisSettings } from '../redis.options.js';
import { STATE_SCRIPTS } from '../scripts.generated.js';
import { isReply, translated } from '../server-errors.js';

/** Begins the error messages. */
export const ACTION = 'state store';

type ScriptName = keyof typeof STATE_SCRIPTS;

/** Their hash tags fall into the four quarters of a cluster's slots. The list is part of the stored format. */
const SHARDS = [0, 1, 2, 3] as const;

/** What a script returned for one shard, and the time on the shard's server. */
export interface ShardReply<Reply> {
  readonly shard: number;
  readonly now: number;
  readonly reply: Reply;
}

/** The shard of a record, by the FNV-1a hash of its name. This is part of the stored format. */
export function shardOf(name: string): number {
  let hash = 0x81_1c_9d_c5;
  for (let index = 0; index < name.length; index += 1) {
    hash = Math.imul(hash ^ name.charCodeAt(index), 0x01_00_01_93);
  }
  return ((hash >>> 16) ^ (hash & 0xff_ff)) % SHARDS.length;
}

/** Groups items by shard, and keeps their order. */
export function byShard<Item>(
  items: readonly Item[],
  shardOfItem: (item: Item) => number,
): Map<number, Item[]> {
  const groups = new Map<number, Item[]>();
  for (const item of items) {
    const shard = shardOfItem(item);
    const group = groups.get(shard);
    if (group === undefined) groups.set(shard, [item]);
    else group.push(item);
  }
  return groups;
}

/** Runs the scripts of `scripts/state/`: one request for all shards on a single server, and one for each on a cluster. */
export class Shards {
  readonly #connection: RedisConnection;
  readonly #prefix: string;
  #isCluster: boolean;

  constructor(connection: RedisConnection, { prefix, isCluster }: RedisSettings) {
    this.#connection = connection;
    this.#prefix = prefix;
    this.#isCluster = isCluster;
  }

  /** Runs a script on every shard, with the same arguments. */
  onAll<Reply>(name: ScriptName, args: readonly Argument[] = []): Promise<ShardReply<Reply>[]> {
    return this.on(name, new Map(SHARDS.map((shard) => [shard, args])));
  }

  /** Runs a script on the shards that have arguments. Rejects if it fails on any of them. */
  on<Reply>(name: ScriptName, args: ReadonlyMap<number, readonly Argument[]>): Promise<ShardReply<Reply>[]> {
    return translated(ACTION, Promise.all(this.onEach<Reply>(name, args)));
  }

  /** Returns a promise for each entry of `args`, in order, because one node of a cluster can fail alone. */
  onEach<Reply>(
    name: ScriptName,
    args: ReadonlyMap<number, readonly Argument[]>,
  ): Promise<ShardReply<Reply>>[] {
    const calls = [...args];
    const together = this.#isCluster || calls.length < 2 ? null : this.#runTogether(name, calls);
    return calls.map(async (call, index) => {
      const shared = together && (await together);
      const [now, ...replies] = shared ?? (await this.#run(name, [call]));
      return { shard: call[0], now: Number(now), reply: replies[shared ? index : 0] as Reply };
    });
  }

  /** Returns null if the server turns out to be a cluster behind one address. The script has not run then. */
  async #runTogether(name: ScriptName, calls: readonly Call[]): Promise<unknown[] | null> {
    try {
      return await this.#run(name, calls);
    } catch (error) {
      if (!isReply(error) || !error.message.includes('CROSSSLOT')) throw error;
      this.#isCluster = true;
      return null;
    }
  }

  #run(name: ScriptName, calls: readonly Call[]): Promise<unknown[]> {
    const script = STATE_SCRIPTS[name];
    const keys = calls.flatMap(([shard]) =>
      script.keys.map((key) => `${this.#prefix}:state:{${shard}}:${key}`),
    );
    const args = ([] as Argument[]).concat(...calls.flatMap(([, own]) => [[own.length], own]));
    return runScript(this.#connection, script, keys, args);
  }
}

type Call = readonly [shard: number, args: readonly Argument[]];
