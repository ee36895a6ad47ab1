// What an application sees of the commits that commit.test.ts checks.
import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { type BackendFactory, connectQueue, defineJob, Job, OutcomeUnknown } from '../../lib/index.js';
import { redis } from '../../lib/redis.js';
import { migrateSqlQueue, sql } from '../../lib/sql.js';
import { deferred, waitFor } from '../support/eventually.js';
import { TcpProxy } from '../support/network/tcp-proxy.js';
import { LONG_TIMEOUT } from '../support/redis/queue.js';
import { deleteKeys, plainClient, redisTestUrl } from '../support/redis/servers.js';
import { isTested } from '../support/servers.js';
import { administer, createDatabase, connectionTo, describeOnEachServer } from '../support/sql/servers.js';
import { temporaryFolder } from '../support/sql/sqlite-queue.js';

class Work extends defineJob<{ push: number }, number>('work', { track: true, maxAttempts: 5 }) {}
class Stepped extends Work {}
Job({ name: 'stepped', args: ['data'], track: true, maxAttempts: 5, steps: true })(Stepped);

type Client = Awaited<ReturnType<typeof connectQueue>>;
type Address = { readonly host: string; readonly port: number };

const newName = (): string => `kinetis_test_${randomBytes(6).toString('hex')}`;
const uniqueKey = 'key';
let queue: string;
beforeEach(() => void (queue = newName()));

async function connect(backend: BackendFactory): Promise<Client> {
  const client = await connectQueue(backend, { logger: false });
  onTestFinished(() => client.close());
  return client;
}

const replace = (client: Client, push: number) =>
  client.queue.push(new Work({ push }), { queue, uniqueKey, onDuplicate: 'replace' });
const stateOf = async (client: Client, id: string) => (await client.queue.job(id).status())?.state;

async function sizeOf(client: Client): Promise<number> {
  const { ready, delayed, reserved } = await client.queue.counts(queue);
  return ready + delayed! + reserved!;
}

/** Starts a worker, and returns the list of the pushes that it runs. */
async function work(client: Client, during?: (push: number) => Promise<unknown>): Promise<number[]> {
  const runs: number[] = [];
  const run = async (push: number) => (runs.push(push), await during?.(push), push);
  client.handle(Work, ({ data }) => run(data.push));
  client.handle(Stepped, ({ data }, { steps }) => steps.run('only', () => run(data.push)));
  await client.workers.start({ queues: [queue], concurrency: 2 });
  return runs;
}

function lostReplies(server: Address, backendAt: (address: Address) => BackendFactory): void {
  /** The victim's connections are cut instead of the first response after `isApplied`, whatever the protocol. */
  async function losingReply(isApplied: (direct: Client) => Promise<boolean>) {
    const [direct, lost] = [await connect(backendAt(server)), deferred()];
    let [isLost, responses] = [false, Promise.resolve()];
    const proxy = await TcpProxy.open({
      ...server,
      relay: (wire) => ({
        fromClient: (chunk) => void wire.server.write(chunk),
        fromServer(chunk) {
          responses = responses.then(async () => {
            if (isLost || !(await isApplied(direct))) return void wire.client.write(chunk);
            isLost = true;
            proxy.cut();
            lost.resolve();
          });
        },
      }),
    });
    onTestFinished(() => proxy.close());
    return {
      direct,
      lost: lost.promise,
      victim: await connect(backendAt({ host: '127.0.0.1', port: proxy.port })),
    };
  }

  const unknown = (error: unknown) => void expect(error).toBeInstanceOf(OutcomeUnknown);

  it.for(['drop', 'join', 'replace'] as const)(
    'stores one job with its status if the reply to a %s is lost',
    async (onDuplicate) => {
      const { direct, victim, lost } = await losingReply(async (client) => (await sizeOf(client)) > 0);
      const returned = await victim.queue
        .push(new Work({ push: 1 }), { queue, uniqueKey, onDuplicate })
        .catch(unknown);
      await lost;
      const { id } = (await direct.queue.find(uniqueKey, Work, { queue }))!;
      expect([id, undefined]).toContain(returned);
      expect([await stateOf(direct, id), await sizeOf(direct)]).toEqual(['waiting', 1]);
    },
  );

  it('runs only the replacement of a waiting job if its reply is lost', async () => {
    const old = await replace(await connect(backendAt(server)), 1);
    const { direct, victim, lost } = await losingReply(
      async (client) => (await stateOf(client, old)) === 'cancelled',
    );
    const returned = await replace(victim, 2).catch(unknown);
    await lost;
    const found = (await direct.queue.find(uniqueKey, Work, { queue }))!;
    expect([found.id, undefined]).toContain(returned);
    expect(await sizeOf(direct)).toBe(1);
    const runs = await work(direct);
    expect([await found.result(), await sizeOf(direct), runs]).toEqual([2, 0, [2]]);
  });

  it.for([
    ['tracked', Work],
    ['stepped', Stepped],
  ] as const)(
    'runs a %s job once, and then its replacement, if the reply to its ack is lost',
    async ([, Job]) => {
      const [producer, next] = [await connect(backendAt(server)), deferred<string>()];
      const id = (await producer.queue.push(new Job({ push: 1 }), { queue, uniqueKey }))!;
      const { direct, victim, lost } = await losingReply(
        async (client) => (await stateOf(client, id)) === 'succeeded',
      );
      const runs = await work(victim, async (push) => {
        if (push !== 1) return;
        // Otherwise the cut could also lose the reserve of the replacement, which would then wait for its lease.
        await direct.admin.pause(queue);
        next.resolve(await replace(direct, 2));
      });
      await lost;
      await direct.admin.resume(queue);
      expect(await direct.queue.job(await next.promise).result()).toBe(2);
      expect(await direct.queue.job(id).status()).toMatchObject({
        state: 'succeeded',
        attempts: 1,
        result: 1,
      });
      expect([runs, await sizeOf(direct)]).toEqual([[1, 2], 0]);
    },
  );
}

function contention(backend: () => BackendFactory): void {
  it.for([
    ['replace and join', ['replace', 'join', 'replace']],
    ['join and drop', ['join', 'drop']],
  ] as const)('gives a key one owner while eight connections %s', async ([, modes]) => {
    const clients = await Promise.all(Array.from({ length: 8 }, () => connect(backend())));
    const pushes: { mode: string; from: number; to: number; id: string | null }[] = [];
    const runs: number[] = [];
    let [clock, running, overlaps] = [0, 0, 0];
    for (const client of clients.slice(0, 2)) {
      await work(client, async (push) => {
        runs.push(push);
        if (++running > 1) overlaps += 1;
        await sleep(push % 5);
        running -= 1;
      });
    }
    await Promise.all(
      clients.map(async (client, index) => {
        for (let round = 0; round < 6; round++) {
          const [push, mode, from] = [index * 6 + round, modes[(index + round) % modes.length]!, ++clock];
          const job = new (index % 4 === 3 ? Stepped : Work)({ push });
          const id = await client.queue.push(job, { queue, uniqueKey, onDuplicate: mode });
          pushes[push] = { mode, from, to: ++clock, id };
          await sleep((push * 7) % 30);
        }
      }),
    );
    const client = clients[0]!;
    for (const push of pushes.filter(({ id }) => id !== null)) {
      await client.queue
        .job(push.id!)
        .result({ timeoutSeconds: 45 })
        .catch(() => undefined);
      const isReplaceable = pushes.some(
        ({ mode, to, id }) => mode === 'replace' && to > push.from && id !== push.id,
      );
      expect(isReplaceable ? ['succeeded', 'cancelled'] : ['succeeded']).toContain(
        await stateOf(client, push.id!),
      );
    }
    await waitFor('an empty queue', async () => (await sizeOf(client)) === 0);
    const ran = runs.map((push) => pushes[push]!);
    const late = ran.filter(({ to }, index) => ran.slice(0, index).some(({ from }) => from > to));
    expect({ overlaps, late }).toEqual({ overlaps: 0, late: [] });
    expect(new Set(ran.flatMap(({ id }) => id ?? [])).size).toBe(ran.length);
    expect(await stateOf(client, ran.at(-1)!.id!)).toBe('succeeded');
    expect(await client.queue.push(new Work({ push: 0 }), { queue, uniqueKey })).not.toBeNull();
  });
}

describeOnEachServer('committed jobs', (driver) => {
  const database = newName();
  const connection = connectionTo(driver, database);
  const backendAt = (address?: Address) =>
    sql({ connection: { ...connection, ...address }, stateStore: true });
  beforeAll(async () => {
    await createDatabase(driver, database);
    await migrateSqlQueue(connection);
  });
  afterAll(() =>
    administer(driver, `drop database ${database}${driver.server === 'postgres' ? ' with (force)' : ''}`),
  );
  lostReplies(driver.address, backendAt);
  contention(backendAt);
});

describe.runIf(isTested('redis'))('committed jobs (redis)', () => {
  const prefix = newName();
  const server = { host: redisTestUrl().hostname, port: Number(redisTestUrl().port) || 6_379 };
  const backendAt = ({ host: hostname, port } = server) =>
    redis({
      url: Object.assign(redisTestUrl(), { hostname, port }).href,
      prefix,
      stateStore: true,
      ...LONG_TIMEOUT,
    });
  afterAll(async () => {
    const client = plainClient();
    await deleteKeys(client, prefix).finally(() => client.disconnect());
  });
  lostReplies(server, backendAt);
  contention(backendAt);
});

describe.runIf(isTested('sqlite'))('committed jobs (sqlite)', () => {
  let file: string;
  beforeAll(async () => {
    const folder = temporaryFolder();
    file = join(folder.path, 'queue.sqlite');
    await migrateSqlQueue({ driver: 'sqlite', file });
    return () => folder.remove();
  });
  contention(() => sql({ connection: { driver: 'sqlite', file }, stateStore: true }));
});
