import type { MikroORM } from '@mikro-orm/core';
import { describe, expect, it } from 'vitest';
import { ClearableQueue } from '../../../lib/api/index.js';
import { hashUniqueKey, type PushOptions } from '../../../lib/queue/index.js';
import { migrateSqlQueue } from '../../../lib/sql.js';
import { FeatureFixture, firedBy } from '../../support/feature-fixture.js';
import { isTested } from '../../support/servers.js';
import { job } from '../../support/site.js';
import { openBackend, openOrm, temporaryFile } from '../../support/sql/files.js';
import { connectionTo, describeOnEachServer, newDatabase, openServerOrm } from '../../support/sql/servers.js';
import { COMMITTED, memoryOutbox, OutboxFixture } from '../outbox/outbox-fixture.js';

const REPLACE = { uniqueKey: 'k', onDuplicate: 'replace' } as const;
const JOIN = { uniqueKey: 'k', onDuplicate: 'join', track: true } as const;

async function damageKey({ connection }: FeatureFixture, key: string): Promise<void> {
  const write = {
    kind: connection.timers.kind,
    name: `kinetis:key:default:${hashUniqueKey(key)}`,
    ifVersion: null,
  };
  await connection.state('').store.write([{ ...write, put: { version: 'new', value: '{"v":9}' } }]);
}

function cases(openMigrated: () => Promise<MikroORM>): void {
  async function open() {
    const orm = await openMigrated();
    const jobs = await openBackend({ orm });
    const fixture = new FeatureFixture({ jobs, state: jobs });
    const { queue } = fixture;
    const push = (label: string, options: PushOptions) => queue.push(job(label), options) as Promise<string>;
    const runAll = async () => {
      while ((await jobs.count('default')).ready > 0) await fixture.worker().processNext(20);
      return fixture.begun;
    };
    return { em: orm.em.fork(), fixture, queue, push, runAll };
  }

  it('leaves the old job untouched after a rollback, and runs only the last replacement of a commit', async () => {
    const { em, fixture, queue, push, runAll } = await open();
    const old = await push('old', REPLACE);
    const rollingBack = em.transactional(async (transaction) => {
      await push('rolled back', { ...REPLACE, transaction });
      throw new Error('Roll back.');
    });
    await expect(rollingBack).rejects.toThrow('Roll back.');
    await firedBy(fixture.connection);
    expect(await (await queue.find('k'))?.status()).toMatchObject({ id: old, state: 'waiting' });
    const ids = await em.transactional(async (transaction) => [
      await push('v1', { ...REPLACE, transaction }),
      await push('v2', { ...REPLACE, transaction }),
    ]);
    // No timer has fired, so the old job is delivered first.
    expect(await runAll()).toEqual(['v2']);
    const states = [old, ...ids].map(async (id) => (await queue.job(id).status())?.state);
    expect(await Promise.all(states)).toEqual(['cancelled', 'cancelled', 'succeeded']);
  });

  it('lets a later push win over a committed replacement that no worker has applied', async () => {
    const { em, fixture, queue, push, runAll } = await open();
    const id = await em.transactional((transaction) => push('v1', { ...REPLACE, transaction }));
    await push('v2', REPLACE);
    await firedBy(fixture.connection);
    expect([await runAll(), (await queue.job(id).status())?.state]).toEqual([['v2'], 'cancelled']);
  });

  it('rejects a push whose key has an unreadable record, which may hold a job', async () => {
    const { em, fixture, queue, push } = await open();
    await damageKey(fixture, 'k');
    await em.transactional((transaction) =>
      expect(push('a', { uniqueKey: 'k', transaction })).rejects.toMatchObject({
        code: 'QUEUE_SERVER_REFUSED',
      }),
    );
    expect(await queue.size()).toBe(0);
  });

  it('lets clear() cancel the waiting jobs of other keys, next to an unreadable record', async () => {
    const { em, fixture, queue, push } = await open();
    await damageKey(fixture, 'damaged');
    const [, id] = await em.transactional(async (transaction) => [
      await push('a', { ...REPLACE, uniqueKey: 'damaged', transaction }),
      await push('b', { ...REPLACE, transaction }),
    ]);
    await new ClearableQueue(queue).clear('default');
    await firedBy(fixture.connection);
    expect([await queue.size(), (await queue.job(id).status())?.state]).toEqual([0, 'cancelled']);
  });

  it("joins the transaction's own job, and follows a cancelled one that still runs", async () => {
    const { em, fixture, queue, push, runAll } = await open();
    const [first, second] = await em.transactional(async (transaction) => [
      await push('a', { ...JOIN, transaction }),
      await push('b', { ...JOIN, transaction }),
    ]);
    expect(second).toBe(first);
    fixture.handler = async (_, { label }) => {
      if (label !== 'a') return;
      await queue.job(first).cancel();
      const id = await em.transactional((transaction) => push('c', { ...JOIN, transaction }));
      expect((await queue.find('k'))?.id).toBe(id);
    };
    expect(await runAll()).toEqual(['a', 'c']);
  });
}

describe.runIf(isTested('sqlite'))('a keyed push in a transaction (sqlite)', () => {
  cases(async () => {
    const file = await temporaryFile();
    await migrateSqlQueue({ driver: 'sqlite', file });
    return openOrm(file);
  });
});

describeOnEachServer('a keyed push in a transaction', (driver) => {
  cases(async () => {
    const database = await newDatabase(driver);
    await migrateSqlQueue(connectionTo(driver, database));
    return openServerOrm(driver, database);
  });
});

describe.runIf(isTested('memory'))('with an outbox', () => {
  it('rejects a join, and a replacement unless the state store is in the same database', async () => {
    const { queue, outbox } = new OutboxFixture(await memoryOutbox(), { stateStore: true });
    for (const options of [JOIN, REPLACE])
      await expect(queue.push(job(), { ...options, ...COMMITTED })).rejects.toMatchObject({
        code: 'INVALID_QUEUE_ARGUMENT',
      });
    expect((await outbox.counts()).ready).toBe(0);
  });

  it("drops and replaces by a broker's keys", async () => {
    const fixture = new OutboxFixture(await memoryOutbox({ unique: false, browse: false }), {
      stateStore: 'db',
    });
    const { queue } = fixture;
    for (const label of ['first', 'dropped'])
      await queue.push(job(label), { uniqueKey: 'other', ...COMMITTED });
    await queue.push(job('old'), { uniqueKey: 'k' });
    await queue.push(job('new'), { ...REPLACE, ...COMMITTED });
    fixture.startRelay();
    await fixture.relayed();
    fixture.start();
    expect((await fixture.ran(2)).toSorted()).toEqual(['first', 'new']);
    expect(await queue.size()).toBe(0);
  });

  it('reschedules a tracked job that waits out a long delay there', async () => {
    const fixture = new OutboxFixture(await memoryOutbox({ maxPushDelaySeconds: 900, browse: false }), {
      stateStore: 'db',
    });
    const handle = fixture.queue.job(await fixture.queue.push(job(), { track: true, delaySeconds: 86_400 }));
    expect(await handle.reschedule({ delaySeconds: 0 })).toBe(true);
    fixture.start();
    await handle.result();
  });
});
