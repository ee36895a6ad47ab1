// @module-tag release
// @module-tag versions
// Each test makes many calls with 200 jobs through a proxy.
import { expect, it, onTestFinished } from 'vitest';
import { TcpProxy } from '../../support/network/tcp-proxy.js';
import { openProducer, Plain, WithSteps } from '../../support/sql/producer.js';
import { newQueueDatabase } from '../../support/sql/server-queue.js';
import { describeOnEachServer, type ServerDriver } from '../../support/sql/servers.js';
import { namesOf } from '../../support/sql/state.js';

const JOBS = 200;

async function open(driver: ServerDriver) {
  const connection = await newQueueDatabase(driver);
  let requests = 0;
  const count = () => {
    requests += 1;
    return { writes: false, commits: false };
  };
  const proxy = await TcpProxy.open({ ...driver.address, reader: () => count });
  onTestFinished(() => proxy.close());
  /** The second call meets the jobs of the first. */
  async function expectBatchedTwice<T>(name: string, call: () => Promise<T>): Promise<T[]> {
    const results: T[] = [];
    for (const turn of ['first', 'second']) {
      requests = 0;
      results.push(await call());
      expect.soft(requests, `${name}, ${turn} call`).toBeLessThan(JOBS);
    }
    return results;
  }
  return {
    ...(await openProducer({ ...connection, host: '127.0.0.1', port: proxy.port })),
    expectBatchedTwice,
  };
}

const entriesOf = (queue: string, options: object) =>
  namesOf(JOBS).map((uniqueKey) => ({ job: new Plain(), queue, uniqueKey, ...options }));

describeOnEachServer('a call with many jobs takes fewer requests than it has jobs', (driver) => {
  it('with unique keys', async () => {
    const { queue, expectBatchedTwice } = await open(driver);
    const kinds = {
      drop: {},
      steps: { job: new WithSteps() },
      join: { onDuplicate: 'join', track: true },
      replace: { onDuplicate: 'replace' },
      grouped: { onDuplicate: 'replace', group: 'a' },
    };
    for (const [name, options] of Object.entries(kinds)) {
      await expectBatchedTwice(name, () => queue.pushMany(entriesOf(name, options)));
      expect(await queue.counts(name)).toMatchObject({ ready: JOBS });
    }
  });

  it('in a transaction', async () => {
    const { queue, inTransaction, expectBatchedTwice } = await open(driver);
    const dropping = entriesOf('drop', { track: true });
    await expectBatchedTwice('drop', () => inTransaction((options) => queue.pushMany(dropping, options)));

    // No worker has applied these replacements, so the next push must.
    await inTransaction((options) =>
      queue.pushMany(entriesOf('replace', { onDuplicate: 'replace' }), options),
    );
    const dropped = await expectBatchedTwice('after replace', () => queue.pushMany(entriesOf('replace', {})));
    expect(new Set(dropped.flat())).toEqual(new Set([null]));

    const twice = entriesOf('twice', { onDuplicate: 'replace' });
    await expectBatchedTwice('replace', () => inTransaction((options) => queue.pushMany(twice, options)));
    await expectBatchedTwice('after two', () => queue.pushMany(entriesOf('twice', {})));

    // Half of the holders are committed, and the others belong to the transaction.
    const joining = entriesOf('join', { track: true, onDuplicate: 'join' });
    const committed = await queue.pushMany(joining.slice(0, JOBS / 2));
    const [first, second] = await inTransaction((options) =>
      expectBatchedTwice('join', () => queue.pushMany(joining, options)),
    );
    expect(first.slice(0, JOBS / 2)).toEqual(committed);
    expect(second).toEqual(first);
  });

  it('with the ids and the deduplication of BullMQ', async () => {
    const { bull, expectBatchedTwice } = await open(driver);
    const kinds = {
      jobId: (jobId: string) => ({ jobId }),
      deduplication: (id: string) => ({ deduplication: { id } }),
      replace: (id: string) => ({ delay: 600_000, deduplication: { id, ttl: 600_000, replace: true } }),
    };
    for (const [name, optionsOf] of Object.entries(kinds)) {
      const jobs = namesOf(JOBS, name).map((id) => ({ name, data: {}, opts: optionsOf(id) }));
      await expectBatchedTwice(name, () => bull.addBulk(jobs));
    }
    expect(await bull.getJobCounts()).toMatchObject({ waiting: 2 * JOBS, delayed: JOBS });
    await expectBatchedTwice('missing jobs', () =>
      Promise.all(namesOf(JOBS).map((id) => bull.getJob(id.padStart(32, 'a')))),
    );
  });
});
