import { describe, expect, it } from 'vitest';
import { queueKey } from '../../../lib/backends/redis/keyspace.js';
import { RedisReceipt } from '../../../lib/backends/redis/receipt.js';
import { SCRIPTS } from '../../../lib/backends/redis/scripts.generated.js';
import type { Receipt, ReservedItem, Settlement } from '../../../lib/contract/index.js';
import { waitFor } from '../../support/eventually.js';
import { newJob, newPrefix, openRedis } from '../../support/redis/queue.js';
import { openRecordedRedis } from '../../support/redis/recording.js';
import { keysOf } from '../../support/redis/servers.js';
import { isTested } from '../../support/servers.js';

const failure = { cause: 'fatal', error: 'Error', message: '', stack: null } as const;
const none = { changes: {}, delaySeconds: 0 };

function everySettlement(receipt: Receipt): readonly Settlement[] {
  return [
    { operation: 'ack', receipt, followUps: [] },
    { operation: 'ack', receipt, followUps: [newJob()] },
    { operation: 'release', receipt, ...none },
    { operation: 'fail', receipt, failure },
    { operation: 'extend', receipt, seconds: 60 },
  ];
}

function tokenOf(item: ReservedItem | undefined): string {
  return item?.receipt instanceof RedisReceipt ? item.receipt.token : '';
}

describe.runIf(isTested('redis'))('the token of a delivery', () => {
  it.each([
    ['a job with nothing beside it', {}],
    ['a job with a unique key', { uniqueKey: 'a'.repeat(64) }],
    ['a job with a large body', { args: { text: 'x'.repeat(5_000) } }],
  ])('that was made up settles nothing of %s', async (_, shape) => {
    const { prefix, client } = newPrefix();
    const backend = await openRedis({ prefix });
    const job = newJob(shape);
    await backend.store([job]);
    const [item] = await backend.reserve(['mail'], 1);
    const token = tokenOf(item);
    const before = await client.zrange(queueKey(prefix, 'mail', 'leased'), '0', '-1', 'WITHSCORES');
    const forged = ['', 'h', `${token}h`, token.replace(/h$/, ''), token.replace(/\d+h?$/, '2')].filter(
      (text) => text !== token,
    );
    for (const text of forged) {
      for (const settlement of everySettlement(new RedisReceipt('mail', text))) {
        expect((await backend.settle([settlement]))[0]?.status, `of ${settlement.operation}`).toBe('stale');
      }
    }
    expect(await client.zrange(queueKey(prefix, 'mail', 'leased'), '0', '-1', 'WITHSCORES')).toEqual(before);
    expect(await backend.count('mail')).toMatchObject({ ready: 0, reserved: 1, failed: 0 });
    expect((await backend.findJob('mail', job.id))?.body).toBe(job.body);
    const ack = { operation: 'ack', receipt: item?.receipt, followUps: [] } as const;
    expect((await backend.settle([ack, ack])).map(({ status }) => status)).toEqual(['applied', 'stale']);
    expect(await keysOf(client, `${prefix}:{mail}`)).toEqual([]);
  });

  it('is never handed out while another delivery has it', async () => {
    const { prefix, client } = newPrefix();
    const { backend, recordScripts } = await openRecordedRedis(prefix);
    await backend.store([newJob(), newJob(), newJob({ priority: 1 })]);
    const ran = recordScripts();
    await backend.reserve(['mail'], 1);
    const [reserve = expect.unreachable('The reserve called no script.')] = ran();
    // The same request at the same time asks for the same tokens.
    const source = SCRIPTS.reserve.source.replaceAll(
      /(redis\.)?call\('TIME'\)/g,
      `{ ${Math.floor(Date.now() / 1_000)}, 0 }`,
    );
    const repeat = () => client.eval(source, reserve.keys.length, ...reserve.keys, ...reserve.args);
    await repeat();
    const waiting = [newJob(), newJob({ priority: 1 })];
    await backend.store(waiting);
    const reply = await repeat();
    for (const { id } of waiting) expect(String(reply)).not.toContain(id);
    expect(await backend.count('mail')).toMatchObject({ ready: 3, reserved: 2 });
  });

  it('of a grouped job is not handed out again if the server gets the same request twice', async () => {
    const { prefix, client } = newPrefix();
    const { backend, recordScripts } = await openRecordedRedis(prefix);
    const jobs = [newJob(), newJob()].map((job) => ({ ...job, group: 'a' }));
    await backend.store(jobs);
    const ran = recordScripts();
    await backend.reserve(['mail'], 1);
    const { sha, keys, args } = ran().at(-1) ?? expect.unreachable('The reserve called no script.');
    await client.evalsha(sha, keys.length, ...keys, ...args);
    for (const { id } of jobs) expect(await backend.findJob('mail', id)).not.toBeNull();
  });

  it('is all that an ack sends', async () => {
    const { backend, recordScripts } = await openRecordedRedis(newPrefix().prefix);
    await backend.store([newJob(), newJob()]);
    const items = await backend.reserve(['mail'], 2);
    const ran = recordScripts();
    await backend.settle(items.map(({ receipt }) => ({ operation: 'ack', receipt, followUps: [] })));
    expect(ran().map(({ args }) => args)).toEqual([items.map(tokenOf)]);
  });

  it('is removed with its delivery, however that ends', async () => {
    const { prefix, client } = newPrefix();
    const backend = await openRedis({ prefix });
    const ended = everySettlement(null).filter(({ operation }) => operation !== 'extend');
    for (const index of ended.keys()) {
      await backend.store([newJob({ priority: 1 })]);
      const [item] = await backend.reserve(['mail'], 1);
      await backend.settle([everySettlement(item?.receipt)[index] as Settlement]);
      expect(await client.exists(queueKey(prefix, 'mail', 'leased'))).toBe(0);
      expect(await client.exists(queueKey(prefix, 'mail', 'running'))).toBe(0);
    }
  });
});

describe.runIf(isTested('redis'))('a malformed job', () => {
  const foreign: readonly [string, Buffer][] = [
    ['nothing', Buffer.alloc(0)],
    ['a stranger', Buffer.from('a stranger')],
    ['half a head', Buffer.from('q1|1|0|0')],
    ['a head without its last bar', Buffer.from(`q1${'|1'.repeat(13)}`)],
    ['what looks like a token', Buffer.from('ab12.1|q1|x')],
    ['every byte', Buffer.from(Array.from({ length: 256 }, (_, byte) => byte))],
  ];

  it.each(foreign)('is unchanged in every state: %s', async (_, bytes) => {
    const { prefix, client } = newPrefix();
    const backend = await openRedis({ prefix, leaseSeconds: 0.001 });
    await client.lpush(queueKey(prefix, 'mail', 'pending'), bytes);
    const take = async (): Promise<ReservedItem> => {
      const item = await waitFor('the item', async () => (await backend.reserve(['mail'], 1))[0]);
      expect(Buffer.from(item.body)).toEqual(bytes);
      expect(item.header).toBeNull();
      return item;
    };
    const settle = async (settlement: Settlement): Promise<void> => {
      expect(await backend.settle([settlement])).toEqual([{ status: 'applied' }]);
    };
    await take();
    // The lease ends by itself.
    await settle({ operation: 'release', receipt: (await take()).receipt, ...none });
    await settle({ operation: 'release', receipt: (await take()).receipt, changes: {}, delaySeconds: 0.01 });
    await settle({ operation: 'extend', receipt: (await take()).receipt, seconds: 0.02 });
    await settle({ operation: 'fail', receipt: (await take()).receipt, failure });
    expect(await backend.retryAllFailed()).toEqual({ retried: 1, duplicates: 0 });
    await settle({ operation: 'ack', receipt: (await take()).receipt, followUps: [] });
    expect(await keysOf(client, `${prefix}:{mail}`)).toEqual([]);
  });
});
