// @module-tag no-server
// Applications that give different names to the same queues, or the same name to different queues.
import Sqlite from 'better-sqlite3';
import { describe, expect, it, onTestFinished } from 'vitest';
import {
  connectQueue,
  defineJob,
  getQueueToken,
  Job,
  JobSteps,
  memory,
  provideJobs,
  Queue,
  QueueAdmin,
  QueueConfigurationException,
  QueueSchedules,
} from '../../lib/index.js';
import { redis } from '../../lib/redis.js';
import { migrateSqlQueue, sql } from '../../lib/sql.js';
import { testBackendContext } from '../../lib/testing.js';
import { findingsOf } from '../cli/support/findings.js';
import { boot } from '../module/support/boot.js';
import { waitFor } from '../support/eventually.js';
import { wrap } from '../support/feature-fixture.js';
import { LogLines } from '../support/log-lines.js';
import { mentions } from '../support/mentions.js';
import { temporaryFile } from '../support/sql/files.js';

const Invoice = defineJob<{ n: number }>('Invoice', { queue: 'invoices' });
const Mail = defineJob<{ n: number }>('Mail', { queue: 'mail' });

const naming = (...facts: string[]) => expect.stringMatching(mentions(...facts));

/** A new database with the tables of each prefix. */
async function database(...prefixes: string[]) {
  const connection = { driver: 'sqlite', file: await temporaryFile() };
  for (const prefix of prefixes) await migrateSqlQueue(connection, { tablePrefix: `${prefix}_` });
  const tables = (prefix: string, options = {}) => sql({ connection, tablePrefix: `${prefix}_`, ...options });
  return { file: connection.file, tables };
}

/** The shop and the mailer keep their jobs in databases of their own, and have a third one in common. */
async function threeDatabases() {
  const [shop, mailer, common] = [await database('shop'), await database('mailer'), await database('common')];
  return {
    common,
    shop: (options = {}) => ({ default: shop.tables('shop', options), db: common.tables('common') }),
    mailer: (options = {}) => ({ default: mailer.tables('mailer', options), db: common.tables('common') }),
  };
}

async function application(connections) {
  const log = new LogLines();
  const client = await connectQueue(connections, { logger: log });
  onTestFinished(() => client.close());
  return {
    client,
    async clashes() {
      const findings = await client.admin.findings({ observeSeconds: 0 });
      return findings.filter(({ cause }) => cause === 'name-clash');
    },
    /** Closing waits for the check that runs in the background. */
    async warningsAtClose() {
      await client.close();
      return log.warnings('storedName');
    },
  };
}

/** Runs an application that uses its state store once, and returns its warnings. */
async function useOnce(connections) {
  const app = await application(connections);
  await app.client.schedules.list();
  return app.warningsAtClose();
}

async function commit(file: string, push: (options: object) => Promise<unknown>) {
  const transaction = new Sqlite(file).exec('begin');
  await push({ transaction });
  transaction.exec('commit').close();
}

describe('storedName', () => {
  it('lets a worker run all that an API stores under another connection name', async () => {
    const ran = new Set();

    @Job({ queue: 'invoices', args: ['label'] })
    class Work {
      constructor(readonly label: string) {}
      handle() {
        ran.add(this.label);
      }
    }

    @Job({ queue: 'invoices', steps: true, inject: [JobSteps] })
    class Approval {
      async handle(steps) {
        await steps.waitFor('approved');
        ran.add('signal');
      }
    }

    const { file, tables } = await database('shop');
    const options = { monitoring: true, track: true };
    await boot(provideJobs(Work, Approval), {
      connections: { default: tables('shop', options) },
      worker: { concurrency: 5 },
    });
    const { app, log } = await boot([], {
      connections: { default: memory(), billing: tables('shop', { ...options, storedName: 'default' }) },
    });
    const queue = app.get(getQueueToken('billing'));
    const schedules = await app.resolve(getQueueToken('billing', QueueSchedules));
    const admin = await app.resolve(getQueueToken('billing', QueueAdmin));

    await queue.push(new Work('debounce'), { debounce: { key: 'k', seconds: 0.05 } });
    await queue.push(new Work('key'), { uniqueKey: 'k', onDuplicate: 'replace' });
    await schedules.upsert('renew', { everySeconds: 1, job: new Work('schedule') });
    await queue.batch([new Work('member')], { onSuccess: new Work('callback') });
    await queue.flow({ first: new Work('first'), second: { job: new Work('flow'), after: ['first'] } });
    const approval = await queue.push(new Approval());
    await waitFor('the job to wait', async () => (await queue.job(approval).steps())?.steps.length > 0);
    await queue.job(approval).signal('approved');

    const expected = ['debounce', 'key', 'schedule', 'callback', 'flow', 'signal'];
    await waitFor('every job', () => expected.every((label) => ran.has(label)));
    expect(await admin.workers()).toHaveLength(1);
    expect(log.warnings('storedName')).toEqual([]);
    const store = new Sqlite(file, { readonly: true });
    const records = store.prepare("select * from shop_state_records where kind <> 'stored-name'").all();
    store.close();
    expect(JSON.stringify(records)).not.toContain('billing');
  });

  it('keeps the jobs of two applications apart in one outbox', async () => {
    const { common, shop, mailer } = await threeDatabases();
    const mail = await application(mailer({ outbox: 'db', storedName: 'mailer' }));
    const api = await application(shop({ outbox: 'db', storedName: 'shop' }));
    const ran: string[] = [];
    mail.client.handle(Mail, () => void ran.push('mail'));
    await mail.client.workers.start();

    await commit(common.file, (options) => api.client.queue.push(new Invoice({ n: 1 }), options));
    await commit(common.file, (options) => mail.client.queue.push(new Mail({ n: 2 }), options));
    await waitFor("the mailer's job", () => ran.length === 1);
    api.client.handle(Invoice, () => void ran.push('invoice'));
    await api.client.workers.start();

    await waitFor("the shop's job", () => ran.length === 2);
    expect(await mail.client.queue.size('invoices')).toBe(0);
    expect([...(await api.warningsAtClose()), ...(await mail.warningsAtClose())]).toEqual([]);
  });

  it('must be a valid name', () => {
    expect(() => memory({ storedName: 'two words' })).toThrow(QueueConfigurationException);
  });
});

describe('two stored names for the same queues', () => {
  it('give a warning, and a finding in both applications', async () => {
    const { tables } = await database('shop');
    const named = (storedName: string) => tables('shop', { stateStore: true, storedName });
    expect(await useOnce(named('default'))).toEqual([]);

    expect(await useOnce(named('billing'))).toEqual([naming('billing', 'default')]);
    for (const name of ['default', 'billing']) {
      expect(await (await application(named(name))).clashes()).toMatchObject([
        { level: 'warning', message: naming('billing', 'default'), mend: naming('storedName') },
      ]);
    }
  });

  it('are found in an outbox, without a state store', async () => {
    const { common, shop } = await threeDatabases();
    const worker = await application(shop({ outbox: 'db' }));
    await worker.client.workers.start({ queues: ['invoices'] });
    const api = await application(shop({ outbox: 'db', storedName: 'billing' }));

    await commit(common.file, (options) => api.client.queue.push(new Invoice({ n: 1 }), options));

    await waitFor('the finding', async () => (await worker.clashes()).length === 1);
    expect([...(await api.warningsAtClose()), ...(await worker.warningsAtClose())]).not.toEqual([]);
  });

  it('are forgotten an hour after the last use of the old name', async () => {
    const { tables } = await database('shop');
    let skippedMs = 0;
    const store = await memory({ clock: { now: () => Date.now() + skippedMs } })(testBackendContext());
    const db = () => wrap(store, { capabilities: { ...store.capabilities, durable: true } });
    const named = (storedName: string) => ({ default: tables('shop', { stateStore: 'db', storedName }), db });
    await useOnce(named('old'));

    skippedMs = 59 * 60_000;
    expect(await useOnce(named('new'))).toHaveLength(1);
    skippedMs = 61 * 60_000;
    expect(await useOnce(named('new'))).toEqual([]);
  });

  it('are not reported for the connections of one application, nor by its CLI', async () => {
    const { file, tables } = await database('shop');
    const connections = {
      default: tables('shop', { stateStore: true }),
      reports: tables('shop', { stateStore: true }),
    };
    const { app, log } = await boot([], { connections });
    for (const name of ['default', 'reports'])
      await (await app.resolve(getQueueToken(name, QueueSchedules))).list();
    await app.close();

    expect(log.warnings('storedName')).toEqual([]);
    expect(await useOnce(connections)).toEqual([]);
    const env = {
      QUEUE_CONNECTION: 'sql',
      DB_DATABASE: file,
      QUEUE_PREFIX: 'shop_',
      QUEUE_STATE_STORE: 'true',
    };
    expect((await findingsOf(env)).findings).not.toContainEqual(
      expect.objectContaining({ cause: 'name-clash' }),
    );
  });

  it('are reported although the API has a connection with the name that the worker uses', async () => {
    const [own, billing] = [await database('shop'), await database('shop')];
    await useOnce(billing.tables('shop', { stateStore: true }));
    const { app, log } = await boot([], {
      connections: {
        default: own.tables('shop', { stateStore: true }),
        billing: billing.tables('shop', { stateStore: true }),
      },
    });

    await app.get(Queue).job('0'.repeat(32)).status();
    await app.get(getQueueToken('billing')).job('0'.repeat(32)).status();
    await app.close();

    expect(log.warnings('storedName')).toEqual([naming('billing')]);
  });

  it('are reported by doctor, whose own name the application never sees', async () => {
    const { file, tables } = await database('shop');
    const billing = tables('shop', { stateStore: true, storedName: 'billing' });
    await useOnce(billing);
    const env = {
      QUEUE_CONNECTION: 'sql',
      DB_DATABASE: file,
      QUEUE_PREFIX: 'shop_',
      QUEUE_STATE_STORE: 'true',
    };
    const clash = expect.objectContaining({ cause: 'name-clash', mend: naming('QUEUE_STORED_NAME') });

    expect((await findingsOf(env)).findings).toContainEqual(clash);
    expect((await findingsOf({ ...env, QUEUE_STORED_NAME: 'billing' })).findings).not.toContainEqual(clash);
    expect(await useOnce(billing)).toEqual([]);
  });
});

describe('one stored name for different queues', () => {
  it('gives a warning and a finding that name both prefixes', async () => {
    const { shop, mailer } = await threeDatabases();
    await useOnce(shop({ stateStore: 'db' }));

    const both = naming('shop_', 'mailer_');
    expect(await useOnce(mailer({ stateStore: 'db' }))).toEqual([both]);
    expect(await (await application(shop({ stateStore: 'db' }))).clashes()).toMatchObject([
      { message: both, mend: naming('storedName') },
    ]);
  });

  // Listing the schedules contacts only the state store, so no Redis has to listen.
  it.each([
    ['another prefix', { url: 'redis://127.0.0.1:1', prefix: 'other' }, 1],
    ['another database', { url: 'redis://127.0.0.1:1/7' }, 1],
    ['another host, as behind a proxy', { url: 'redis://localhost:2' }, 0],
  ])('tells Redis queues apart by prefix and database: %s', async (_, other, warnings) => {
    const db = (await database('common')).tables('common');
    await useOnce({ default: redis({ url: 'redis://127.0.0.1:1', stateStore: 'db' }), db });

    expect(await useOnce({ default: redis({ ...other, stateStore: 'db' }), db })).toHaveLength(warnings);
  });

  it('is harmless if one uses the server as its outbox, and the other as its state store', async () => {
    const { common, shop, mailer } = await threeDatabases();
    await useOnce(shop({ stateStore: 'db' }));
    const mail = await application(mailer({ outbox: 'db' }));

    await commit(common.file, (options) => mail.client.queue.push(new Mail({ n: 1 }), options));

    expect(await mail.clashes()).toEqual([]);
    expect(await mail.warningsAtClose()).toEqual([]);
  });
});
