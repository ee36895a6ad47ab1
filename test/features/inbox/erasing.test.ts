import { describe, expect, it } from 'vitest';
import { Inbox } from '../../../lib/features/inbox/index.js';
import { MAX_BODY_BYTES } from '../../../lib/contract/index.js';
import { defineJob, memory } from '../../../lib/index.js';
import { hashUniqueKey } from '../../../lib/queue/index.js';
import { isTested } from '../../support/servers.js';
import { DATABASES, openInbox, openProducer, openSecuredInbox, SERVERS } from './inbox-fixture.js';

const Plain = defineJob('Plain');
class Mail extends defineJob('Mail', { queue: 'mail', group: ({ data }) => data.tenant.toLowerCase() }) {
  uniqueKey() {
    return this.data.to;
  }
}

const inboxOf = ({ queue }): Inbox => queue.connection.feature(Inbox);
const rowsOf = async (app) => (await Array.fromAsync(inboxOf(app).rows())).flat();

it('describes the job of each row, and says what cannot be known', { tags: ['no-server'] }, async () => {
  const { insert, connect } = await openInbox();
  const cases = [
    [
      {
        name: 'Mail',
        args: { tenant: 'ACME', to: 'ada' },
        metadata: '{"tenant": 7, "id": 12345678901234567891}',
      },
      {
        queue: 'mail',
        group: 'acme',
        key: hashUniqueKey('ada'),
        metadata: { tenant: '7', id: '12345678901234567891' },
      },
    ],
    [
      { name: 'Mail', args: { to: 'ada' }, unique_key: 'k' },
      { key: hashUniqueKey('k'), unknown: ['group'] },
    ],
    [
      { name: 'Mail', args: '{ada' },
      { args: { data: '{ada' }, unknown: ['group', 'key'] },
    ],
    [
      { name: 'Plain', args: '[12345678901234567891]' },
      { args: { data: ['12345678901234567891'] }, group: null },
    ],
    [
      { name: 'Plain', metadata: '{' },
      { args: {}, runAt: null, unknown: ['metadata'] },
    ],
    [{ name: 'Plain', run_at: '2040-01-01 00:00:00' }, { runAt: new Date('2040-01-01T00:00:00Z') }],
    [{ name: 'Other' }, { name: 'Other', queue: 'default', unknown: ['queue', 'group', 'key'] }],
    [
      { name: 'Other', queue: 'q', unique_key: 'k' },
      { queue: 'q', unknown: ['group'] },
    ],
  ];
  await insert(...cases.map(([row]) => row));
  expect(await rowsOf(await connect([Plain, Mail]))).toMatchObject(
    cases.map(([, job]) => ({ unknown: [], ...job })),
  );
});

it('leaves out the rows of another connection', { tags: ['no-server'] }, async () => {
  const { insert, connect, backend } = await openInbox();
  const jobs = [
    Plain,
    defineJob('Local', { connection: 'db' }),
    defineJob('Remote', { connection: 'other' }),
  ];
  await insert(...['Plain', 'Local', 'Remote', 'Unknown'].map((name) => ({ name })));
  const app = await connect(jobs, { default: memory({ outbox: 'db' }), db: backend(), other: memory() });
  expect((await rowsOf(app)).map(({ name }) => name)).toEqual(['Plain', 'Remote', 'Unknown']);
  expect(await rowsOf(await connect([], backend({ inbox: false })))).toEqual([]);
});

describe.for(DATABASES)('erasing from the inbox on %s', (database) => {
  it('reads each row once, and removes only the given ones', async () => {
    const { insert, query, connect, waiting } = await openInbox(database);
    const large = 'x'.repeat(100_000);
    await insert(
      ...Array.from({ length: 450 }, (_, n) => ({ name: 'Plain', args: { n, ...(n === 199 && { large }) } })),
    );
    await query(`insert into kinetis_queue_inbox (id, name, args) ${database === 'postgres' ? 'overriding system value' : ''}
      values (9223372036854775807, 'Plain', '{"n": 450}')`);
    const app = await connect([Plain]);
    const rows = await rowsOf(app);
    expect(rows.map(({ args }) => args.n).sort((a, b) => a - b)).toEqual([...Array(451).keys()]);
    expect(rows.find(({ args }) => args.n === 199).args.large).toBe(large);
    expect(Math.abs(rows[0].pushedAt - Date.now())).toBeLessThan(60_000);
    const ids = [rows[0].rowId, '9223372036854775807'];
    expect((await inboxOf(app).removeRows([...ids, '9999'])).sort()).toEqual(ids);
    expect(await waiting()).toBe(449);
  });

  it('describes failed rows of each size', async () => {
    const inbox = await openInbox(database);
    const row = { name: 'Mail', metadata: { tenant: 7 } };
    await inbox.insert(
      { ...row, args: { tenant: 'A', to: 'ada' } },
      { ...row, args: { to: 'x'.repeat(300_000) } },
    );
    if (database === 'sqlite') {
      await inbox.query(
        `insert into kinetis_queue_inbox (name, args) values ('Mail', hex(zeroblob(${MAX_BODY_BYTES / 2 + 1})))`,
      );
      expect((await rowsOf(await inbox.connect([Mail])))[1]).toMatchObject({
        args: null,
        unknown: ['group', 'key', 'args'],
      });
    }
    const app = await inbox.work([Mail]);
    const expected = [
      { rowId: '1', queue: 'mail', group: 'a', metadata: { tenant: '7' }, args: { to: 'ada' }, unknown: [] },
      { rowId: '2', metadata: { tenant: '7' }, args: null, unknown: ['group', 'key', 'args'] },
      { rowId: '3', name: 'Mail', unknown: ['group', 'key', 'args', 'metadata'] },
    ].slice(0, database === 'sqlite' ? 3 : 2);
    await inbox.failed(app, expected.length);
    const { jobs } = await app.queue.connection.backend.listFailed({ limit: 10 });
    expect(jobs.toReversed().map((job) => inboxOf(app).jobOfFailedRow(job))).toMatchObject(expected);
    expect(inboxOf(app).jobOfFailedRow({ ...jobs.at(-1), body: '{"id":"a"}' })).toBeNull();
  });

  it.runIf(SERVERS.includes(database))(
    'waits for a locked row, and reports it only if it is left',
    async () => {
      const { insert, connect, connection } = await openInbox(database);
      await insert({ name: 'Plain' }, { name: 'Plain' });
      const [app, worker] = [await connect([Plain]), await openProducer(connection)];
      await worker.query('begin');
      await worker.query('select id from kinetis_queue_inbox for update');
      expect(await rowsOf(app)).toHaveLength(2);
      const removing = inboxOf(app).removeRows(['1', '2']);
      await rowsOf(app);
      await worker.query('delete from kinetis_queue_inbox where id = 1');
      await worker.query('commit');
      expect(await removing).toEqual(['2']);
    },
  );
});

describe.runIf(isTested('postgres'))('erasing from the inbox', () => {
  it('rejects if a policy may hide a row', async () => {
    const { owner, worker } = await openSecuredInbox();
    await owner.query('create policy some_rows on kinetis_queue_inbox using (priority is null)');
    await owner.insert({ name: 'Plain', priority: 1 });
    const app = await worker.connect([Plain]);
    await expect(rowsOf(app)).rejects.toThrow('some_rows');
    await expect(inboxOf(app).removeRows(['1'])).rejects.toThrow('some_rows');
  });

  it('rejects if a rule keeps a row', async () => {
    const { insert, query, connect } = await openInbox('postgres');
    await insert({ name: 'Plain' });
    await query('create rule keep as on delete to kinetis_queue_inbox do instead nothing');
    await expect(inboxOf(await connect()).removeRows(['1'])).rejects.toThrow('rule');
  });
});
