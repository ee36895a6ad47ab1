// With a memory limit and an `allkeys-*` policy, Redis deletes any key, and a key holds a whole queue. The `volatile-*`
// policies are safe, because they delete only keys with a time to live, and the queue sets none.
import type { Cluster } from 'ioredis';
import { endsWithin, within } from '../../internal/deadline.js';
import { RedisConnection } from './connection.js';
import type { RedisSettings } from './redis.options.js';
import { infoField } from './info.js';
import { isReply, NoResponse, replyCodeOf, translateError } from './server-errors.js';

/** How long a boot waits for a silent server, and a push for a silent node of a cluster that its job may not need. */
const PATIENCE_MS = 2_000;
/** After this time, a policy that evicts is read again, so that correcting it needs no restart. */
const RECHECK_MS = 5_000;

/** Returns the policy by which the server, or any master of a cluster, evicts jobs. It is null if none shows one. */
export async function readEvictionPolicy(connection: RedisConnection): Promise<string | null> {
  const ask = (): Promise<unknown> =>
    connection.send('info', ['memory']).catch((error: unknown) => {
      // A server that forbids or lacks the command is allowed. A busy one has not answered yet.
      if (!isReply(error) || replyCodeOf(error) === 'BUSY') throw error;
    });
  const replies = [await ask()];
  const client = await connection.client();
  if (client.isCluster) replies.push(...(await askMasters(client as Cluster)));
  const evicting = replies
    .map(String)
    .filter((info) => Number(infoField(info, 'maxmemory')) > 0)
    .map((info) => infoField(info, 'maxmemory_policy'));
  return evicting.find((policy) => policy.startsWith('allkeys')) ?? null;
}

async function askMasters(cluster: Cluster): Promise<unknown[]> {
  // The client forgets a node whose connection it has lost.
  await endsWithin(PATIENCE_MS, new Promise((resolve) => cluster.refreshSlotsCache(resolve)));
  return Promise.all(
    cluster.nodes('master').map((node) => within(PATIENCE_MS, node.info('memory')).catch(() => '')),
  );
}

/** Reads the policy over a connection of its own, so that no socket stays open. A server that is away has none. */
export async function probeEvictionPolicy(settings: RedisSettings): Promise<string | null> {
  const commandTimeoutMs = Math.min(settings.commandTimeoutMs, PATIENCE_MS);
  const connection = new RedisConnection({ ...settings, commandTimeoutMs });
  const policy = await readEvictionPolicy(connection).catch(() => null);
  await connection.close();
  return policy;
}

/** Remembers the policy of a server for as long as the connection to it lasts. */
export class EvictionWatch {
  #policy: string | null = null;
  #validUntil = 0;
  #reading: Promise<string | null> | undefined;

  constructor(private readonly connection: RedisConnection) {
    connection.onServerChange = () => (this.#validUntil = 0);
  }

  /** Returns a promise only if it has to ask the server. That rejects as a push would that was never sent. */
  policy(): string | null | Promise<string | null> {
    if (performance.now() < this.#validUntil) return this.#policy;
    return (this.#reading ??= this.#read().finally(() => (this.#reading = undefined)));
  }

  async #read(): Promise<string | null> {
    try {
      this.#policy = await readEvictionPolicy(this.connection);
    } catch (error) {
      throw translateError(
        error instanceof NoResponse ? new NoResponse(false, error.cause) : error,
        'push()',
      );
    }
    this.#validUntil = this.#policy === null ? Infinity : performance.now() + RECHECK_MS;
    return this.#policy;
  }
}
