import { Redis } from 'ioredis';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { queueKey } from '../../../lib/backends/redis/keyspace.js';
import { RedisReceipt } from '../../../lib/backends/redis/receipt.js';
import type { Receipt, SettleOutcome } from '../../../lib/contract/index.js';
import { idOf, newJob, newPrefix } from '../../support/redis/queue.js';
import { openRecordedRedis, type ScriptCall } from '../../support/redis/recording.js';
import { isTested } from '../../support/servers.js';
import { withTimersStopped } from '../../support/time.js';

async function opened(count = 2) {
  const { prefix, client } = newPrefix();
  const { backend, recordScripts } = await openRecordedRedis(prefix);
  await backend.store(Array.from({ length: count }, () => newJob()));
  const ack = async (receipt: Receipt | undefined): Promise<SettleOutcome | undefined> =>
    (await backend.settle([{ operation: 'ack', receipt, followUps: [] }]))[0];
  return { prefix, client, backend, ack, recordScripts };
}

/** For each call, whether it settles this delivery. */
function settles(calls: readonly ScriptCall[], receipt: Receipt | undefined): boolean[] {
  return calls.map(({ args }) => receipt instanceof RedisReceipt && args.includes(receipt.token));
}

describe.runIf(isTested('redis'))('an ack and a reserve in the same tick', () => {
  it('are one script', async () => {
    const { backend, ack, recordScripts } = await opened(3);
    const [one, two] = await backend.reserve(['mail'], 2);
    const ran = recordScripts();
    const acked = Promise.all([ack(one?.receipt), ack(two?.receipt)]);
    const next = await backend.reserve(['mail'], 2);
    expect(await acked).toEqual([{ status: 'applied' }, { status: 'applied' }]);
    expect(next).toHaveLength(1);
    expect(ran()).toHaveLength(1);
    expect(await backend.count('mail')).toMatchObject({ ready: 0, reserved: 1 });
  });

  it('are one script even if the reserve comes a few promises later', async () => {
    const { backend, ack, recordScripts } = await opened();
    const [one] = await backend.reserve(['mail'], 1);
    const ran = recordScripts();
    const acked = ack(one?.receipt);
    await new Promise<void>((resolve) => process.nextTick(resolve));
    await backend.reserve(['mail'], 1);
    expect(await acked).toEqual({ status: 'applied' });
    expect(ran()).toHaveLength(1);
  });

  it('each get their own outcome', async () => {
    const { backend, ack } = await opened();
    const [one] = await backend.reserve(['mail'], 1);
    expect(await ack(one?.receipt)).toEqual({ status: 'applied' });
    const acked = Promise.all([ack(one?.receipt), ack(new RedisReceipt('mail', 'none.1'))]);
    expect(await backend.reserve(['mail'], 1)).toHaveLength(1);
    expect(await acked).toEqual([{ status: 'stale' }, { status: 'stale' }]);
  });

  it('lease the next job as a reserve alone does', async () => {
    const { backend, ack, client, prefix } = await opened();
    const leased = queueKey(prefix, 'mail', 'leased');
    const leaseEnd = async () => Number((await client.zrange(leased, 0, 0, 'WITHSCORES'))[1]);
    const [one] = await backend.reserve(['mail'], 1);
    const firstEnd = await leaseEnd();
    const [, [two]] = await Promise.all([ack(one?.receipt), backend.reserve(['mail'], 1)]);
    expect(two?.header).toEqual(one?.header);
    expect(await leaseEnd()).toBeGreaterThanOrEqual(firstEnd);
    expect(await leaseEnd()).toBeLessThan(firstEnd + 60_000);
    expect(await ack(two?.receipt)).toEqual({ status: 'applied' });
    expect(await backend.count('mail')).toMatchObject({ ready: 0, reserved: 0 });
  });

  it.each(['prioritized', 'delayed', 'leased'] as const)(
    'take an urgent job from %s before a plain one',
    async (name) => {
      const { backend, ack, client, prefix } = await opened();
      const [one] = await backend.reserve(['mail'], 1);
      const urgent = newJob({ priority: 1, delaySeconds: name === 'delayed' ? 3_600 : 0 });
      await backend.store([urgent]);
      const key = queueKey(prefix, 'mail', name);
      if (name === 'delayed') await client.zadd(key, 1, ...(await client.zrange(key, 0, 0)));
      if (name === 'leased') {
        const [lost] = await backend.reserve(['mail'], 1);
        await client.zadd(key, 1, (lost!.receipt as RedisReceipt).token);
      }
      const [, next] = await Promise.all([ack(one?.receipt), backend.reserve(['mail'], 1)]);
      expect(next.map(idOf)).toEqual([urgent.id]);
    },
  );

  it('acknowledge on a paused queue', async () => {
    const { backend, ack, client, prefix } = await opened();
    const [one] = await backend.reserve(['mail'], 1);
    await client.set(queueKey(prefix, 'mail', 'paused'), '1');
    const acked = ack(one?.receipt);
    expect(await backend.reserve(['mail'], 1)).toEqual([]);
    expect(await acked).toEqual({ status: 'applied' });
    expect(await backend.count('mail')).toMatchObject({ ready: 1, reserved: 0 });
  });

  it('acknowledge when nothing is left to reserve', async () => {
    const { backend, ack } = await opened(1);
    const [one] = await backend.reserve(['mail'], 1);
    const acked = ack(one?.receipt);
    expect(await backend.reserve(['mail'], 1)).toEqual([]);
    expect(await acked).toEqual({ status: 'applied' });
  });

  it('acknowledge although the reserve is refused', async () => {
    const { backend, ack, client, prefix } = await opened();
    const [one] = await backend.reserve(['mail'], 1);
    await client.set(queueKey(prefix, 'mail', 'delayed'), 'no sorted set');
    const acked = ack(one?.receipt);
    await expect(backend.reserve(['mail'], 1)).rejects.toThrow('WRONGTYPE');
    expect(await acked).toEqual({ status: 'applied' });
    expect(await client.hlen(queueKey(prefix, 'mail', 'running'))).toBe(0);
  });

  it('acknowledge although the reserve could not be sent', async () => {
    const { backend, ack } = await opened();
    const [one] = await backend.reserve(['mail'], 1);
    const defect = new TypeError('a defect');
    const send = vi.spyOn(Redis.prototype, 'sendCommand').mockImplementationOnce(() => {
      throw defect;
    });
    onTestFinished(() => send.mockRestore());
    await withTimersStopped(async () => {
      const acked = ack(one?.receipt);
      await expect(backend.reserve(['mail'], 1)).rejects.toBe(defect);
      expect(await acked).toEqual({ status: 'applied' });
      expect(vi.getTimerCount(), 'the command that was never sent leaves no timer').toBe(0);
    });
  });

  it('are two scripts if the ack frees something, and the ack goes first', async () => {
    const { backend, ack, recordScripts } = await opened(0);
    await backend.store([newJob({ uniqueKey: 'a'.repeat(64) })]);
    const [one] = await backend.reserve(['mail'], 1);
    const ran = recordScripts();
    const acked = ack(one?.receipt);
    await backend.reserve(['mail'], 1);
    expect(await acked).toEqual({ status: 'applied' });
    expect(settles(ran(), one?.receipt)).toEqual([true, false]);
  });

  it('do not include a release, whose job would miss that reserve', async () => {
    const { backend, recordScripts } = await opened(1);
    const [one] = await backend.reserve(['mail'], 1);
    const ran = recordScripts();
    const released = backend.settle([
      { operation: 'release', receipt: one?.receipt, changes: {}, delaySeconds: 0 },
    ]);
    expect(await backend.reserve(['mail'], 1)).toHaveLength(1);
    expect(await released).toEqual([{ status: 'applied' }]);
    expect(settles(ran(), one?.receipt)).toEqual([true, false]);
  });
});
