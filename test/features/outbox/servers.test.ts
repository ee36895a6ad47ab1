import Sqlite from 'better-sqlite3';
import mysql from 'mysql2/promise';
import { Client } from 'pg';
import { describe, expect, it, onTestFinished } from 'vitest';
import { ConnectionFailed, type FeatureOptions, type NewJob } from '../../../lib/contract/index.js';
import { sleep } from '../../../lib/internal/time.js';
import { rabbitmq } from '../../../lib/rabbitmq.js';
import { redis } from '../../../lib/redis.js';
import { migrateSqlQueue, type SqlConnectionOptions } from '../../../lib/sql.js';
import { testBackendContext } from '../../../lib/testing.js';
import { waitFor } from '../../support/eventually.js';
import { BACKENDS } from '../../support/feature-sites.js';
import { TcpProxy } from '../../support/network/tcp-proxy.js';
import { ProcessFixture } from '../../support/processes/process-fixture.js';
import { LONG_TIMEOUTS } from '../../support/rabbitmq/queue.js';
import { newVhost } from '../../support/rabbitmq/servers.js';
import { deleteKeys, plainClient, redisTestUrl } from '../../support/redis/servers.js';
import { LONG_TIMEOUT } from '../../support/redis/queue.js';
import { isTested } from '../../support/servers.js';
import { openBackend, temporaryFile } from '../../support/sql/files.js';
import { newQueueDatabase } from '../../support/sql/server-queue.js';
import { driverNamed } from '../../support/sql/servers.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';
import { OutboxFixture } from './outbox-fixture.js';

const SITES = [
  ['sqlite', 'memory'],
  ['sqlite', 'redis'],
  ['mariadb', 'redis'],
  ['postgres', 'redis'],
  ['postgres', 'rabbitmq'],
  ['postgres', 'sqs'],
] as const;

type Site = (typeof SITES)[number];

async function newDatabase(name: Site[0]): Promise<SqlConnectionOptions> {
  if (name !== 'sqlite') return newQueueDatabase(driverNamed(name === 'postgres' ? 'postgresql' : name));
  const file = await temporaryFile();
  await migrateSqlQueue({ driver: 'sqlite', file });
  return { driver: 'sqlite', file };
}

/** Opens a transaction on a plain driver's connection. */
async function begin(connection: SqlConnectionOptions) {
  let client: { run(statement: string): unknown; close(): unknown; transaction: unknown };
  if (connection.driver === 'sqlite') {
    const db = new Sqlite(connection.file);
    client = { transaction: db, run: (statement) => db.exec(statement), close: () => db.close() };
  } else {
    const { host = '', port = 0, user = '', password = '', database = '' } = connection;
    const address = { host, port, user, password, database };
    const db =
      connection.driver === 'postgresql' ? new Client(address) : await mysql.createConnection(address);
    if (db instanceof Client) await db.connect();
    const run = (statement: string) => (db instanceof Client ? db.query(statement) : db.query(statement));
    client = { transaction: db, run, close: () => db.end() };
  }
  onTestFinished(async () => void (await client.close()));
  await client.run('begin');
  return {
    options: { transaction: client.transaction },
    end: (how: 'commit' | 'rollback') => client.run(how),
  };
}

async function open([database, target]: Site, features: FeatureOptions = {}) {
  const connection = await newDatabase(database);
  if (features.stateStore) await migrateSqlQueue(connection);
  const factory = await BACKENDS[target]((undo) => onTestFinished(async () => void (await undo())));
  const broker = await factory(testBackendContext());
  onTestFinished(() => broker.close());
  const servers = { broker, db: await openBackend({ connection }) };
  return { servers, fixture: new OutboxFixture(servers, features), begin: () => begin(connection) };
}

for (const site of SITES) {
  const [database, target] = site;
  describe.runIf(isTested(target) && (database === 'sqlite' || isTested(database)))(
    `an outbox from ${database} to ${target}`,
    () => {
      it('relays a push, a bulk push and a chain after the commit, and nothing after a rollback', async () => {
        const { fixture, begin } = await open(site);
        const ran: string[] = [];
        fixture.handler = ({ id }) => ran.push(id);
        fixture.start();
        await fixture.push('direct');
        await fixture.ran(1);
        const rolledBack = await begin();
        await fixture.push('rolled back', rolledBack.options);
        await rolledBack.end('rollback');
        const { options, end } = await begin();
        const ids = [
          await fixture.push('"quoted"\n🐘', options),
          ...(await fixture.queue.pushMany([new LabelledJob('b'), new LabelledJob('c')], options)),
          ...(await fixture.queue.chain([new LabelledJob('d'), new LabelledJob('e')], options)),
        ];
        expect([await fixture.queue.size(), fixture.begun]).toEqual([0, ['direct']]);
        await end('commit');
        expect((await fixture.ran(6)).toSorted()).toEqual(['"quoted"\n🐘', 'b', 'c', 'd', 'direct', 'e']);
        expect(new Set(ran.slice(1))).toEqual(new Set(ids));
        await fixture.relayed();
      });

      // SQLite has one writer, so its transactions commit in the order of their rows.
      it.runIf(database !== 'sqlite')('relays a row that commits after a later one was relayed', async () => {
        const { fixture, begin } = await open(site);
        fixture.start();
        const [first, second] = [await begin(), await begin()];
        await fixture.push('row 1', first.options);
        await fixture.push('row 2', second.options);
        await second.end('commit');
        expect(await fixture.ran(1)).toEqual(['row 2']);
        await first.end('commit');
        expect(await fixture.ran(2)).toEqual(['row 2', 'row 1']);
      });

      it.runIf(target === 'redis')(
        'keeps the order with one relay, through an outage and a restart',
        async () => {
          const { servers, fixture, begin } = await open(site);
          const ids: (string | null)[] = [];
          for (let commit = 0; commit < 3; commit += 1) {
            const { options, end } = await begin();
            const jobs = Array.from({ length: 450 }, () => new LabelledJob('a'));
            ids.push(...(await fixture.queue.pushMany(jobs, { ...options, group: 'north' })));
            await end('commit');
          }
          const stored: string[] = [];
          let calls = 0;
          const relay = new OutboxFixture(servers, {
            async intercept(name, call, [batch]) {
              // The return of rows takes longer than the relay's first pause.
              if (name === 'db.settle' && calls === 1) await sleep(150);
              if (name !== 'store') return call();
              calls += 1;
              const error = new ConnectionFailed('down');
              if (calls === 1) return (batch as NewJob[]).map(() => ({ status: 'refused', error }));
              if (calls === 2) first.stop();
              stored.push(...(batch as NewJob[]).map(({ id }) => id));
              return call();
            },
          });
          const first = relay.startRelay();
          await first.run();
          relay.startRelay();
          await relay.relayed();
          expect(stored).toEqual(ids);
        },
      );

      it('commits the status of a tracked job with it, and can cancel it in the outbox', async () => {
        const { fixture, begin } = await open(site, { stateStore: 'db', track: true });
        const { options, end } = await begin();
        const ids = await fixture.queue.pushMany(
          [new LabelledJob('cancelled'), new LabelledJob('kept')],
          options,
        );
        const [cancelled, kept] = ids.map((id) => fixture.queue.job(id as string));
        expect(await kept?.status()).toBeNull();
        await end('commit');
        expect(await kept?.status()).toMatchObject({ state: 'waiting' });
        expect(await cancelled?.cancel()).toBe(true);
        fixture.handler = () => 42;
        fixture.start();
        expect(await kept?.result()).toBe(42);
        expect(fixture.begun).toEqual(['kept']);
      });

      it.runIf(target === 'sqs')('holds a three-day delay, also that of a step of a chain', async () => {
        const { fixture } = await open(site);
        const delaySeconds = 3 * 24 * 3_600;
        const id = await fixture.push('single', { delaySeconds });
        const [, step] = await fixture.queue.chain([
          new LabelledJob('first'),
          { job: new LabelledJob('step'), delaySeconds },
        ]);
        fixture.start();
        await waitFor('two delayed rows', async () => (await fixture.outbox.counts()).delayed === 2);
        for (const each of [id, step] as string[]) {
          const row = await fixture.dbAdmin.browse.find(fixture.outbox.queue, each);
          expect(Number(row?.dueAt) - Date.now()).toBeGreaterThan((delaySeconds - 60) * 1_000);
          await fixture.dbAdmin.browse.promote(fixture.outbox.queue, each);
        }
        expect((await fixture.ran(3)).toSorted()).toEqual(['first', 'single', 'step']);
      });

      it.runIf(target === 'sqs')(
        'rejects an oversized job at the push, or else at one of two relays',
        async () => {
          const { servers, fixture, begin } = await open(site);
          const { options, end } = await begin();
          const large = 'x'.repeat(1_100_000);
          await expect(fixture.push(large, options)).rejects.toMatchObject({
            code: 'INVALID_QUEUE_ARGUMENT',
          });
          // This producer does not know the limit of the broker.
          const broker = await (await BACKENDS.memory())(testBackendContext());
          const labels = Array.from({ length: 80 }, (_, index) => (index === 20 ? large : `job-${index}`));
          const { queue } = new OutboxFixture({ ...servers, broker });
          const ids = await queue.pushMany(
            labels.map((label) => new LabelledJob(label)),
            options,
          );
          await end('commit');
          fixture.start({ concurrency: 10 });
          fixture.start({ concurrency: 10 });
          await fixture.relayed();
          expect((await fixture.ran(79)).toSorted()).toEqual(labels.toSpliced(20, 1).toSorted());
          expect((await fixture.dbAdmin.failed.list()).jobs.map(({ id }) => id)).toEqual([ids[20]]);
        },
      );
    },
  );
}

it.runIf(isTested('postgres') && isTested('rabbitmq'))(
  'pushes succeed while the broker is down, and their jobs arrive afterwards',
  async () => {
    const connection = await newQueueDatabase(driverNamed('postgresql'));
    const vhost = await newVhost();
    onTestFinished(() => vhost.remove());
    const proxy = await TcpProxy.open({ host: vhost.url.hostname, port: Number(vhost.url.port || 5672) });
    onTestFinished(() => proxy.close());
    const url = Object.assign(new URL(vhost.url), { port: String(proxy.port) }).href;
    const broker = await rabbitmq({ url, ...LONG_TIMEOUTS })(testBackendContext());
    onTestFinished(() => broker.close());
    const fixture = new OutboxFixture({ broker, db: await openBackend({ connection }) });
    const commit = async (label: string) => {
      const { options, end } = await begin(connection);
      await fixture.push(label, options);
      await end('commit');
    };
    fixture.start();
    await commit('before');
    await fixture.ran(1);
    proxy.down();
    await commit('first');
    await waitFor('a failed relay', () => fixture.logged('outbox.failing').length > 0);
    await commit('second');
    proxy.up();
    await waitFor('both jobs', () => fixture.begun.includes('first') && fixture.begun.includes('second'));
    await fixture.relayed();
    expect(await fixture.outbox.counts()).toMatchObject({ failed: 0 });
    expect(fixture.logged('outbox.failing')).toHaveLength(1);
  },
);

it.runIf(isTested('postgres') && isTested('redis'))(
  'worker processes relay every job, although one is killed while its broker is silent',
  { tags: ['release', 'versions'] },
  async () => {
    const connection = await newQueueDatabase(driverNamed('postgresql'));
    const [url, prefix, client] = [redisTestUrl(), `kinetis_test_outbox_${process.pid}`, plainClient()];
    onTestFinished(() =>
      deleteKeys(client, prefix)
        .finally(() => client.disconnect())
        .then(() => undefined),
    );
    const proxy = await TcpProxy.open({ host: url.hostname, port: Number(url.port || 6379) });
    onTestFinished(() => proxy.close());
    const processes = new ProcessFixture(connection);
    onTestFinished(() => processes.close());
    const start = (port: number | string) => {
      const through = Object.assign(new URL(url), { port: String(port) }).href;
      const env = { REDIS_OPTIONS: JSON.stringify({ url: through, prefix, ...LONG_TIMEOUT }) };
      return processes.startWorker('outbox-worker', { leaseSeconds: 90, env, args: ['--concurrency=20'] });
    };
    const broker = await redis({ url: url.href, prefix })(testBackendContext());
    onTestFinished(() => broker.close());
    const fixture = new OutboxFixture({ broker, db: await openBackend({ connection }) });
    const commit = async (count: number) => {
      const { options, end } = await begin(connection);
      const ids = await fixture.queue.pushMany(
        Array.from({ length: count }, () => new LabelledJob('a')),
        options,
      );
      await end('commit');
      return ids;
    };

    const doomed = start(proxy.port);
    const ids = await commit(1);
    await processes.seen('end');
    proxy.stall();
    ids.push(...(await commit(700)));
    await waitFor('a relay', async () => Boolean((await fixture.db.counts(fixture.outbox.queue)).reserved));
    await doomed.kill();
    await processes.expireLeases();
    const survivor = start(url.port);
    const ran = () => new Set(processes.lines('end').map(({ id }) => id));
    await waitFor('every job', () => ran().size >= ids.length);
    expect(ran()).toEqual(new Set(ids));
    survivor.signal('SIGTERM');
    expect(await survivor.exit()).toBe(0);
    expect(await fixture.outbox.counts()).toMatchObject({ ready: 0, failed: 0 });
  },
);
