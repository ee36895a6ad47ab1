import * as v from 'valibot';
import { describe, expect, it } from 'vitest';
import { defineJob } from '../../../lib/index.js';
import { migrateSqlQueue } from '../../../lib/sql.js';
import { waitFor } from '../../support/eventually.js';
import { DATABASES, openInbox, openProducer, SERVERS } from './inbox-fixture.js';

const Invoice = defineJob('Invoice', { schema: v.object({ orderId: v.number() }) });
const LenientInvoice = defineJob('Invoice');
const Entry = defineJob('Entry', { group: () => 'account' });
const Report = defineJob('Report', { queue: 'reports' });

const ORDERED = { limits: { default: { perGroup: { concurrency: 1, ordered: true } } } };
const invoice = (orderId, columns = {}) => ({ name: 'Invoice', args: { orderId }, ...columns });
const numbers = (length) => Array.from({ length }, (_, index) => index);
const orderIds = (jobs) => jobs.map(({ data }) => data.orderId);

const IN_AN_HOUR = {
  sqlite: "datetime('now', '+1 hour')",
  postgres: "now() + interval '1 hour'",
  mariadb: 'now() + interval 1 hour',
  mysql: 'now() + interval 1 hour',
};

describe.for(DATABASES)('the inbox on %s', (database) => {
  it('pushes a committed row, and not one that was rolled back', async () => {
    const inbox = await openInbox(database);
    await inbox.work([Invoice]);
    for (const [orderId, end] of ['rollback', 'commit'].entries()) {
      await inbox.query('begin');
      await inbox.insert(invoice(orderId));
      await inbox.query(end);
    }
    await inbox.emptied();
    expect(orderIds(await inbox.ran(1))).toEqual([1]);
  });

  it('keeps every column through a failure and a retry, whatever the time zone of the producer', async () => {
    const inbox = await openInbox(database);
    if (database !== 'sqlite')
      await inbox.query(database === 'postgres' ? "set time zone 'Asia/Tokyo'" : "set time_zone = '+09:00'");
    await inbox.query(
      `insert into kinetis_queue_inbox (name, args, queue, run_at, priority, unique_key, metadata)
       values ('Invoice', '{"orderId": "é🙂"}', 'billing', ${IN_AN_HOUR[database]}, 7, 'order-1', '{"tenant": "a"}')`,
    );
    const old = await inbox.work([Invoice], { schemaGraceSeconds: 0 });
    const [failed] = await inbox.failed(old);
    expect(failed).toMatchObject({ class: 'Invoice', queue: 'billing' });
    await old.close();

    const { admin, queue } = await inbox.connect();
    expect(await admin.failed.retry(failed.id)).toBe('retried');
    await inbox.work([LenientInvoice], { queues: ['billing'] });
    await inbox.emptied();
    const found = await queue.find('order-1', { queue: 'billing' });
    const [stored] = await inbox.query('select priority, due_at from kinetis_queue_jobs');
    expect(stored.priority).toBe(7);
    expect((Number(stored.due_at) - Date.now()) / 3_600_000).toBeCloseTo(1, 1);
    await admin.browse.promote('billing', found.id);
    expect(orderIds(await inbox.ran(1))).toEqual(['é🙂']);
    expect(inbox.runs[0].delivery.metadata).toEqual({ tenant: 'a' });
    expect((await admin.failed.list()).jobs).toEqual([]);
  });

  it('drops duplicates and tracks jobs, also with a single connection', async () => {
    const inbox = await openInbox(database, { stateStore: true, track: true, poolSize: 1 });
    const { queue } = await inbox.connect();
    await queue.push(new Invoice({ orderId: 0 }), { uniqueKey: 'held', delaySeconds: 600 });
    await inbox.insert(
      ...['held', 'new', 'new', null].map((key, index) => invoice(index + 1, { unique_key: key })),
    );
    await inbox.work([Invoice], { queues: ['other'] });
    await inbox.emptied();
    expect(await queue.job((await queue.find('new')).id).status()).toMatchObject({ state: 'waiting' });
    await inbox.work([Invoice], { concurrency: 1 });
    expect(orderIds(await inbox.ran(2))).toEqual([2, 4]);
  });

  it('pushes each row once and in order, with several workers of which one lacks the class', async () => {
    const inbox = await openInbox(database, ORDERED);
    const { admin } = await inbox.work([Invoice], { queues: ['other'] });
    await admin.pause('default');
    for (const jobs of [[Entry], [Entry], [Entry], [Invoice]]) await inbox.work(jobs);
    await inbox.insert(...numbers(1_500).map((index) => ({ name: 'Entry', args: String(index) })));
    await inbox.emptied();
    const stored = await inbox.query('select body from kinetis_queue_jobs order by seq');
    expect(stored.map(({ body }) => JSON.parse(body).args.data)).toEqual(numbers(1_500));
  });

  it('fails an unknown name only in a worker of its queue, and is not held up by it', async () => {
    const inbox = await openInbox(database);
    const reports = numbers(60).map(() => ({ name: 'Report', queue: 'reports' }));
    await inbox.insert(...reports, { name: 'Typo' }, { name: 'Typo', queue: 'default' }, invoice(1));
    const app = await inbox.work([Invoice], { schemaGraceSeconds: 0 });
    await inbox.ran(1);
    const unknown = { class: 'Typo', queue: 'default', cause: 'unknown-class' };
    expect(await inbox.failed(app, 2)).toMatchObject([unknown, unknown]);
    await inbox.work([Report]);
    expect(await inbox.ran(61)).toHaveLength(61);
  });

  it('lets unknown names and unfitting fields wait out the grace, however old their rows are', async () => {
    const inbox = await openInbox(database);
    await inbox.insert({ name: 'Typo' }, invoice('text'), invoice(1));
    const longAgo = ['sqlite', 'postgres'].includes(database) ? 1 : "'2020-01-01'";
    await inbox.query(`update kinetis_queue_inbox set inserted_at = ${longAgo}`);
    const first = await inbox.work([Invoice]);
    await inbox.ran(1);
    await waitFor(
      'both rows',
      () => inbox.logs.filter(({ event }) => event === 'inbox.postponed').length === 2,
    );
    await first.close();
    expect(await inbox.waiting()).toBe(2);

    await inbox.query(
      'update kinetis_queue_inbox set grace_from = grace_from - 600000, retry_at = sign(retry_at)',
    );
    const app = await inbox.work([Invoice]);
    expect(await inbox.failed(app, 2)).toMatchObject([{ class: 'Typo' }, { class: 'Invoice' }]);
    expect(await app.admin.failed.retryAll()).toMatchObject({ retried: 2 });
    expect(await inbox.waiting()).toBe(2);
  });

  it('lists a large failed row without its arguments, and keeps them through a retry', async () => {
    const inbox = await openInbox(database);
    const orderId = 'é🙂"'.repeat(50_000);
    await inbox.insert({
      name: 'Invoice',
      args: JSON.stringify({ orderId }, null, 1),
      metadata: '{\n"tenant": "a"}',
    });
    const old = await inbox.work([Invoice], { schemaGraceSeconds: 0 });
    const [{ id, class: name }] = await inbox.failed(old);
    expect(name).toBe('Invoice');
    expect((await old.queue.connection.backend.findFailed(id)).body.length).toBeLessThan(10_000);
    await old.close();
    expect(await (await inbox.work([LenientInvoice])).admin.failed.retry(id)).toBe('retried');
    expect(orderIds(await inbox.ran(1))).toEqual([orderId]);
    expect(inbox.runs[0].delivery.metadata).toEqual({ tenant: 'a' });
  });

  it(
    'fails an oversized row, keeps its arguments, and continues',
    { tags: database === 'sqlite' ? [] : ['release'] },
    async () => {
      const inbox = await openInbox(database);
      // MariaDB accepts no more than 16 MiB, which leaves no room for the envelope.
      const length = 2 ** 24 + (database === 'mariadb' ? -10 : 10);
      const text = database === 'sqlite' ? `hex(zeroblob(${length / 2}))` : `repeat('0', ${length})`;
      await inbox.query(
        `insert into kinetis_queue_inbox (name, args) values ('Invoice', concat('"', ${text}, '"'))`,
      );
      await inbox.insert(invoice(1));
      const app = await inbox.work([LenientInvoice]);
      expect(orderIds(await inbox.ran(1))).toEqual([1]);
      const failed = await inbox.failed(app);
      expect(JSON.stringify(failed)).not.toContain('0'.repeat(20));
      await app.admin.failed.retry(failed[0].id);
      expect(await inbox.failed(app)).toEqual(failed);
      const [kept] = await inbox.query('select length(body) as length from kinetis_queue_failed_jobs');
      expect(kept.length).toBe(length + 2);
    },
  );
});

describe.for(SERVERS)('next to open transactions on %s', (database) => {
  it('a row that commits late is not skipped, and holds up no other', async () => {
    const inbox = await openInbox(database);
    const slow = await openProducer(inbox.connection);
    await slow.query('begin');
    await slow.insert(invoice(1));
    await inbox.insert(invoice(2));
    await inbox.work([Invoice]);
    await inbox.ran(1);
    await slow.query('commit');
    expect(orderIds(await inbox.ran(2))).toEqual([2, 1]);
  });

  it('a row whose key is locked waits alone', async () => {
    const inbox = await openInbox(database);
    const slow = await openProducer(inbox.connection);
    const { queue } = await inbox.work([Invoice], { concurrency: 1 });
    await slow.query('begin');
    await queue.push(new Invoice({ orderId: 0 }), { uniqueKey: 'key', transaction: slow.client });
    await inbox.insert(invoice(1), invoice(2, { unique_key: 'key' }), invoice(3));
    await inbox.ran(2);
    await slow.query('rollback');
    await inbox.query('update kinetis_queue_inbox set retry_at = 1');
    expect(orderIds(await inbox.ran(3))).toEqual([1, 3, 2]);
  });
});

describe.for(SERVERS.filter((name) => name === 'postgres'))('notifications on %s', (database) => {
  it('wake an idle worker of each service, also with a schema and a prefix', async () => {
    const tables = { schema: 'Queue', tablePrefix: 'My_' };
    const inbox = await openInbox(database, { ...tables, idlePollSeconds: 3_600 });
    await inbox.query('create schema "Queue"');
    await migrateSqlQueue(inbox.connection, { ...tables, inbox: true });
    const producer = await openProducer(inbox.connection, '"Queue".my_inbox');
    await inbox.work([Invoice]);
    await inbox.work([Report]);
    for (const orderId of numbers(5)) {
      await producer.insert(invoice(orderId), { name: 'Report', args: {}, queue: 'reports' });
      expect(orderIds(await inbox.ran(2 * orderId + 2))).toContain(orderId);
    }
  });
});
