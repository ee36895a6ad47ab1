import { Client } from 'pg';
import { describe, expect, it, onTestFinished } from 'vitest';
import { searchNewest } from '../../lib/api/index.js';
import { connectQueue, defineJob, FailJobException } from '../../lib/index.js';
import { readEach } from '../../lib/queue/index.js';
import { sql } from '../../lib/sql.js';
import { waitFor } from '../support/eventually.js';
import { BACKENDS } from '../support/feature-sites.js';
import { isTested } from '../support/servers.js';
import { newQueueDatabase } from '../support/sql/server-queue.js';
import { driverNamed } from '../support/sql/servers.js';
import { countRequests } from '../support/sql/wire.js';

class Work extends defineJob<{ fails?: boolean }>('work', { track: true }) {}

const namesOf = (length: number) => Array.from({ length }, (_, n) => `q${String(n).padStart(3, '0')}`);
const many = (length: number) => Array.from({ length }, () => new Work({}));
const idsOf = (jobs) => jobs.map(({ id }) => id);

async function connect(backend) {
  const client = await connectQueue(backend, { logger: false });
  onTestFinished(() => client.close());
  client.handle(Work, ({ data }) => data.fails && Promise.reject(new FailJobException('no')));
  return client;
}

/** Gives each queue a history and a backlog of its own size. Returns the ids of the jobs. */
async function fill({ queue, admin, workers }, queues: string[]) {
  const inEach = async (push) => (await Promise.all(queues.map(push))).flat();
  const ended = await inEach((name, n) =>
    queue.pushMany([...many(n % 4), new Work({ fails: n % 2 === 0 })], { queue: name }),
  );
  const worker = await workers.start({ queues, concurrency: 20 });
  await Promise.allSettled(ended.map((id) => queue.job(id).result()));
  await worker.stop();
  const waiting = await inEach(async (name, n) => [
    ...(await queue.pushMany(many(n === 12 ? 70 : n % 5), { queue: name })),
    ...(await queue.pushMany(many(n % 3), { queue: name, delaySeconds: 600 })),
    ...(await queue.pushMany(many(n % 2), { queue: name, group: `tenant-${n}` })),
  ]);
  await admin.pause(queues[1]);
  return [...ended, ...waiting];
}

async function walk(read) {
  const jobs = [];
  for (let cursor; cursor !== null;) {
    const page = await read(cursor);
    jobs.push(...page.jobs);
    cursor = page.cursor;
  }
  return jobs;
}

describe.each((['memory', 'postgres', 'redis'] as const).filter(isTested))('many queues on %s', (name) => {
  it('are searched, listed and counted together as they are one by one', async () => {
    const later = (undo) => onTestFinished(async () => void (await undo()));
    const client = await connect(await BACKENDS[name](later, { stateStore: true, monitoring: true }));
    const { admin, queue } = client;
    const queues = namesOf(40);
    const all = await fill(client, queues);

    const together = await walk((cursor) => admin.search({ limit: 120, cursor }));
    expect(idsOf(together).sort()).toEqual(all.sort());
    expect(idsOf(await Array.fromAsync(admin.searchAll({}))).sort()).toEqual(all);
    const newest = await walk((cursor) => searchNewest(queue.connection, { queues, limit: 120, cursor }));
    expect(idsOf(newest).sort()).toEqual(all);
    const finished = newest.filter(({ state }) => state === 'succeeded').map(({ listedAt }) => +listedAt);
    expect(finished).toEqual(finished.toSorted((a, b) => b - a));

    const ready = await walk((cursor) =>
      searchNewest(queue.connection, { queues, limit: 90, cursor, states: ['ready'] }),
    );

    const factsOf = async (each: string) => ({
      ...(await queue.counts(each)),
      oldestReadySeconds: null,
      limits: await admin.limits(each),
    });
    const facts = await readEach(queue.connection, queues, factsOf);
    for (const [n, each] of queues.entries()) {
      expect(facts[n]).toEqual(await factsOf(each));
      const inQueue = (jobs) => idsOf(jobs.filter((job) => job.queue === each));
      expect(inQueue(together)).toEqual(idsOf((await admin.search({ queue: each, limit: 200 })).jobs));
      const alone = await searchNewest(queue.connection, { queues: [each], limit: 200, states: ['ready'] });
      expect(inQueue(ready)).toEqual(idsOf(alone.jobs));
    }
  });
});

describe.runIf(isTested('postgres'))('many queues on PostgreSQL', { tags: ['release'] }, () => {
  const driver = driverNamed('postgresql');

  it('take fewer requests than there are queues', async () => {
    const { connection, requests } = await countRequests(await newQueueDatabase(driver));
    const client = await connect(sql({ connection, stateStore: true, monitoring: true }));
    const { admin, queue } = client;
    const queues = namesOf(300);
    await fill(client, queues);
    const reads = {
      newest: () => searchNewest(queue.connection, { queues, limit: 25 }),
      newestMatches: () => searchNewest(queue.connection, { queues, name: 'other' }),
      text: () => admin.search({ text: 'nowhere' }),
      key: () => admin.search({ key: 'nowhere' }),
      findings: () => admin.findings({ waitedSeconds: 0, observeSeconds: 0 }),
      demand: () => admin.demand(),
    };
    for (const [what, read] of Object.entries(reads)) {
      const before = requests();
      await read();
      expect(requests() - before, what).toBeLessThan(queues.length);
    }
  });

  it('are read by their indexes, although the statistics know only one queue', async () => {
    const connection = await newQueueDatabase(driver);
    const database = new Client(connection);
    await database.connect();
    onTestFinished(() => database.end());
    const backlog = 5_000;
    const client = await connect(sql({ connection, stateStore: true }));
    await client.queue.pushMany(many(backlog), { queue: 'large', track: false });
    await database.query('analyze');
    const queues = namesOf(50);
    await Promise.all(queues.map((queue) => client.queue.pushMany(many(2), { queue, group: 'tenant' })));
    await Promise.all(queues.map((queue) => client.queue.pushMany(many(2), { queue: `${queue}-plain` })));
    const small = queues.flatMap((queue) => [queue, `${queue}-plain`]);
    await client.admin.findings({ queues: small, waitedSeconds: 0, observeSeconds: 0 });
    await searchNewest(client.queue.connection, { queues: small });
    await client.close();

    // A session reports its statistics when it ends.
    const valueOf = async (text: string) => Number((await database.query(text)).rows[0].value);
    const sessions = 'select count(*) as value from pg_stat_activity where datname = current_database()';
    await waitFor(
      'the sessions to end',
      async () => (await valueOf(`${sessions} and usename is not null`)) === 1,
    );
    const rowsRead = await valueOf(
      "select seq_tup_read + idx_tup_fetch as value from pg_stat_user_tables where relname = 'kinetis_queue_jobs'",
    );
    expect(rowsRead).toBeGreaterThan(0);
    expect(rowsRead).toBeLessThan(backlog * 10);
  });
});
