import type { Argument, RedisConnection } from '../connection.js';
import type { RedisSettings } from '../redis.options.js';
import { runScript } from '../run-script.js';
import { STATE_SCRIPTS } from '../scripts.generated.js';
import { isReply, translateError } from '../server-errors.js';

/** Begins the error messages. */
export const ACTION = 'state store';

type ScriptName = keyof typeof STATE_SCRIPTS;
type ShardKey = (typeof STATE_SCRIPTS.write.keys)[number];

/** Their hash tags fall into the four quarters of a cluster's slots. The list is part of the stored format. */
export const SHARDS = [0, 1, 2, 3] as const;

/** What a script returned for one shard, and the time on the shard's server. */
export interface ShardReply<Reply> {
  readonly shard: number;
  readonly now: number;
  readonly reply: Reply;
}

export type ShardResult<Reply> = ShardReply<Reply> | { readonly shard: number; readonly error: unknown };

/** The shard of a record, by the FNV-1a hash of its name. This is part of the stored format. */
export function shardOf(name: string): number {
  let hash = 0x81_1c_9d_c5;
  for (let index = 0; index < name.length; index += 1) {
    hash = Math.imul(hash ^ name.charCodeAt(index), 0x01_00_01_93);
  }
  return ((hash >>> 16) ^ (hash & 0xff_ff)) % SHARDS.length;
}

function shardKey(prefix: string, shard: number, key: ShardKey): string {
  return `${prefix}:state:{${shard}}:${key}`;
}

export function recordKeysOf(prefix: string): string[] {
  return SHARDS.map((shard) => shardKey(prefix, shard, 'records'));
}

/** Runs the scripts of `scripts/state/`: one request for all shards on a single server, and one for each on a cluster. */
export class Shards {
  readonly #connection: RedisConnection;
  /** Every script takes the same four keys of a shard. */
  readonly #keys: readonly (readonly string[])[];
  #isCluster: boolean;

  constructor(connection: RedisConnection, { prefix, isCluster }: RedisSettings) {
    this.#connection = connection;
    this.#keys = SHARDS.map((shard) => STATE_SCRIPTS.write.keys.map((key) => shardKey(prefix, shard, key)));
    this.#isCluster = isCluster;
  }

  /** Runs a script on every shard, with the same arguments. */
  onAll<Reply>(name: ScriptName, args: readonly Argument[] = []): Promise<ShardReply<Reply>[]> {
    return this.on(name, new Map(SHARDS.map((shard) => [shard, args])));
  }

  /** Runs a script on the shards that have arguments. Rejects if it fails on any of them. */
  async on<Reply>(
    name: ScriptName,
    args: ReadonlyMap<number, readonly Argument[]>,
  ): Promise<ShardReply<Reply>[]> {
    return (await this.onEach<Reply>(name, args)).map((result) => {
      if ('error' in result) throw translateError(result.error, ACTION);
      return result;
    });
  }

  /** Returns a result for each entry of `args`, in order. It never rejects, because one node of a cluster can fail alone. */
  async onEach<Reply>(
    name: ScriptName,
    args: ReadonlyMap<number, readonly Argument[]>,
  ): Promise<ShardResult<Reply>[]> {
    if (args.size === 0) return [];
    if (this.#isCluster && args.size > 1)
      return (await Promise.all([...args].map((call) => this.onEach<Reply>(name, new Map([call]))))).flat();
    const shards = [...args.keys()];
    const keys = shards.flatMap((shard) => this.#keys[shard] ?? []);
    const joined = ([] as Argument[]).concat(...[...args.values()].flatMap((own) => [own.length, own]));
    try {
      const purpose = name === 'findDue' ? 'write' : 'call';
      const result = await runScript<Reply[]>(this.#connection, STATE_SCRIPTS[name], keys, joined, purpose);
      return shards.map((shard, at) => ({ shard, now: Number(result[0]), reply: result[at + 1] as Reply }));
    } catch (error) {
      if (args.size === 1 || !isReply(error) || !error.message.includes('CROSSSLOT'))
        return shards.map((shard) => ({ shard, error }));
      // The server is a cluster behind one address, and the script has not run.
      this.#isCluster = true;
      return this.onEach(name, args);
    }
  }
}
