import { Module } from '@nestjs/common';
import { describe, expect, test, vi } from 'vitest';
import { inboxTableOf, MAX_BODY_BYTES } from '../../../lib/contract/index.js';
import {
  defineJob,
  Handle,
  Job,
  JobHandler,
  KinetisQueueModule,
  memory,
  provideJobs,
} from '../../../lib/index.js';
import { testBackendContext } from '../../../lib/testing/conformance/harness.js';
import { BoardFixture } from '../../bull-board/support/board-fixture.js';
import { commandLine } from '../../cli/support/command-line.js';
import { folderWith, sqliteFactory } from '../../cli/support/config-file.js';
import { findingsOf } from '../../cli/support/findings.js';
import { serverStore } from '../../cli/support/stores.js';
import { startDashboard } from '../../dashboard/support.js';
import { provider } from '../../module/support/boot.js';
import { connectionOf } from '../../module/support/environment.js';
import { start } from '../../module/support/run.js';
import { wrap } from '../../support/feature-fixture.js';
import { isTested } from '../../support/servers.js';
import { administer, driverNamed } from '../../support/sql/servers.js';
import { DATABASES, openInbox } from './inbox-fixture.js';

const SECRET = 'hunter2';
const MARKUP = '<x-injected a=&b>';
const NEVER = 9e12;

const Mail = defineJob<object>('Mail', { queue: 'mail' });
const mail = (columns = {}) => ({ name: 'Mail', args: {}, retry_at: 0, ...columns });

@Job({ queue: 'mail' })
class Invoice {
  constructor(readonly id: number) {}

  @Handle()
  handle() {}
}

/** The CLI knows only the database, unless a test adds to `env`. */
async function setUp(options = {}) {
  const inbox = await openInbox('sqlite', options);
  const env = { QUEUE_CONNECTION: 'sql', DB_DATABASE: inbox.connection.file };
  const cli = (line: string) => commandLine(line.split(' '), { env });
  const json = async (line: string) => JSON.parse((await cli(`${line} --json`)).out);
  const dashboard = () => startDashboard(undefined, { connections: { default: inbox.backend() } });
  return { ...inbox, env, cli, json, dashboard };
}

test.each(DATABASES)('%s counts the rows by queue, and its checks pass', async (database) => {
  const { insert, connect } = await openInbox(database);
  await insert(mail(), mail({ queue: 'a' }), mail({ queue: 'a' }), mail({ queue: 'a', retry_at: NEVER }));
  const { queue, admin } = await connect();
  const { backend } = queue.connection;
  const oldestSeconds = expect.closeTo(0, -2);
  expect((await inboxTableOf(backend).count()).toSorted((a, b) => a.ready - b.ready)).toEqual([
    { queue: null, ready: 1, postponed: 0, oldestSeconds },
    { queue: 'a', ready: 2, postponed: 1, oldestSeconds },
  ]);
  expect((await backend.diagnose([])).filter(({ topic }) => topic === 'grants')).toMatchObject([
    { level: 'ok' },
    { level: 'ok', message: expect.stringContaining('inbox') },
  ]);
  expect((await admin.findings()).filter(({ level }) => level === 'problem')).toEqual([]);
});

test.runIf(isTested('postgres'))('missing permissions matter only with the option', async () => {
  const { env: owner } = await serverStore('postgresql');
  await commandLine(['migrate'], { env: { ...owner, QUEUE_INBOX: 'true' } });
  const role = `kinetis_test_inbox_${process.pid}`;
  const env = { ...owner, DB_USER: role, DB_PASSWORD: 'worker' };
  const run = (text: string) => administer(driverNamed('postgresql'), text, owner.DB_DATABASE);
  const complaints = async (QUEUE_INBOX?: string) =>
    (await findingsOf({ ...env, QUEUE_INBOX })).findings
      .filter(({ level, message }) => level !== 'ok' && message.includes('inbox'))
      .map(({ topic }) => topic);
  await run(`create role ${role} login password 'worker'`);
  try {
    await run(
      `grant usage on schema kinetis_queue to ${role}; grant all on all tables in schema public, kinetis_queue to ${role}; revoke all on kinetis_queue_inbox from ${role}`,
    );
    expect(await complaints()).toEqual([]);
    expect((await commandLine(['stats'], { env })).code).toBe(0);
    await run(`grant select on kinetis_queue_inbox to ${role}`);
    expect(await complaints('true')).toEqual(['server', 'grants']);
    await run(`grant update, delete on kinetis_queue_inbox to ${role}`);
    expect(await complaints('true')).toEqual(['grants']);
  } finally {
    await run(`drop owned by ${role}; drop role ${role}`);
  }
});

describe.runIf(isTested('sqlite'))('waiting rows', () => {
  test.each(['inbox', 'outbox'])('are the demand of a connection with the %s', async (option) => {
    const { insert, connect, backend } = await setUp();
    await insert(
      mail(),
      mail({ queue: MARKUP }),
      mail({ retry_at: NEVER }),
      ...['a', 'a', 'b'].map((queue) => mail({ queue })),
    );
    const { admin } = await connect(
      [],
      option === 'inbox' ? backend() : { default: memory({ outbox: 'db' }), db: backend() },
    );
    expect(await admin.demand()).toMatchObject({
      total: 5,
      background: 2,
      queues: { a: { startable: 2 }, b: { startable: 1 } },
    });
    expect(await admin.demand({ queues: ['b'] })).toMatchObject({ total: 3, background: 2 });
  });

  test('do not make demand() count a queue that a broker may lack', async () => {
    const { insert, connect, backend } = await setUp();
    await insert(mail({ queue: 'mail' }), mail({ queue: 'typo' }));
    const inner = await memory({ outbox: 'db' })(testBackendContext());
    const broker = () => wrap(inner, { capabilities: { ...inner.capabilities, listQueues: false } });
    const { admin } = await connect([Mail], { default: broker, db: backend() });
    expect(await admin.demand()).toMatchObject({ total: 2, background: 1 });
  });

  test('are not read by an application without the option', async () => {
    const { admin, queue, open } = await (await setUp({ inbox: false })).dashboard();
    const count = vi.spyOn(inboxTableOf(queue.connection.backend), 'count');
    await Promise.all([admin.demand(), admin.findings(), open({})]);
    expect(count).not.toHaveBeenCalled();
  });

  test('keep a worker with --stop-when-empty only if it can convert them', async () => {
    const { insert, backend, waiting } = await setUp();
    await insert(
      mail(),
      mail({ retry_at: 1 }),
      mail({ retry_at: NEVER }),
      mail({ name: 'Other' }),
      mail({ name: 'Other', queue: 'mail' }),
    );
    // The rows seem locked until the worker has checked more often than it does before it stops.
    async function locked(context) {
      const opened = await backend()(context);
      const table = inboxTableOf(opened);
      const [take, list] = [table.take.bind(table), vi.spyOn(table, 'listNew')];
      table.take = async (...args) =>
        list.mock.calls.filter(([, limit]) => limit === 1).length > 2 ? take(...args) : [];
      return opened;
    }
    const handle = vi.fn();
    @Module({
      imports: [KinetisQueueModule.forRoot({ connections: { default: locked } })],
      providers: [provider(JobHandler(Mail), handle)],
    })
    class AppModule {}
    expect(await start(AppModule, ['--stop-when-empty']).ended).toBe(0);
    expect([handle.mock.calls.length, await waiting()]).toEqual([2, 3]);
  });

  test('are counted by a CLI that does not know the option', async () => {
    const { insert, cli, json, env } = await setUp();
    await insert(mail(), mail({ queue: 'a' }), mail({ retry_at: NEVER }));
    for (const line of ['stats', 'stats --watch --rounds=1']) {
      expect((await json(line)).inbox).toMatchObject({ ready: 2, postponed: 1, option: 'unknown' });
      expect((await cli(line)).out).toMatch(/inbox\D+2\D+1/);
    }
    expect((await json('stats --queue=b')).inbox.ready).toBe(1);
    expect((await json('demand')).total).toBe(2);
    expect((await findingsOf(env)).about('inbox')).toMatchObject([{ level: 'ok' }]);
  });

  test('need their table only with the option', async () => {
    const { query, json, env, connect } = await setUp();
    await query('drop table kinetis_queue_inbox');
    expect(await json('stats')).not.toHaveProperty('inbox');
    expect((await json('demand')).total).toBe(0);
    expect((await findingsOf(env)).code).toBe(0);
    expect((await json('migrate --check')).isCurrent).toBe(true);
    env.QUEUE_INBOX = 'true';
    expect((await json('migrate --check')).isCurrent).toBe(false);
    const { admin } = await connect();
    await expect(admin.demand()).rejects.toThrow();
    expect(await admin.findings()).toContainEqual(
      expect.objectContaining({ topic: 'server', level: 'problem' }),
    );
  });

  test('get a warning at once if the option is known to be off', async () => {
    const { insert, env } = await setUp();
    await insert(mail());
    const folder = await folderWith({
      'config.mjs': `export default { default: ${sqliteFactory({ env })} };`,
    });
    for (const found of [
      await findingsOf({ ...env, QUEUE_INBOX: 'false' }),
      await findingsOf({}, `--config=${folder}/config.mjs`),
    ])
      expect(found.about('inbox')).toMatchObject([{ level: 'warning', cause: 'inbox' }]);
  });

  test('get a warning when they are old, which hides an invalid queue', async () => {
    const { insert, env, cli, dashboard } = await setUp();
    await insert(
      ...['a', MARKUP + SECRET].map((queue) => mail({ queue, inserted_at: Date.now() - 600_000 })),
    );
    const findings = (await findingsOf(env)).about('inbox');
    expect(findings).toMatchObject([{ level: 'warning', queue: 'a' }, { level: 'warning' }]);
    const page = await (await dashboard()).open({});
    expect(page).toMatch(/Inbox[^]*2 rows/);
    expect(JSON.stringify([findings, page, await cli('stats --json'), await cli('demand')])).not.toContain(
      SECRET,
    );
  });
});

describe('the option', { tags: ['no-server'] }, () => {
  test.each([
    ['default', { QUEUE_INBOX: 'true' }, true],
    ['db', { QUEUE_INBOX: 'true' }, undefined],
    ['db', { QUEUE_DB_INBOX: 'true' }, true],
    ['default', { QUEUE_INBOX: 'false', QUEUE_CONNECTION: 'memory' }, undefined],
  ])('of "%s" with %o is %s', (name, env, inbox) => {
    const { options } = connectionOf({ QUEUE_CONNECTION: 'sql', QUEUE_DB_CONNECTION: 'sql', ...env }, name);
    expect(options.inbox).toBe(inbox);
  });

  test.each([
    { QUEUE_INBOX: 'mail', QUEUE_CONNECTION: 'sql' },
    { QUEUE_INBOX: 'true', QUEUE_CONNECTION: 'redis' },
  ])('is rejected with %o', (env) => {
    expect(() => connectionOf(env)).toThrow('QUEUE_INBOX');
  });

  test('is rejected on another backend, with advice', () => {
    expect(() => memory({ inbox: true })).toThrow('SQL');
  });
});

describe.runIf(isTested('sqlite'))('failed rows', () => {
  const args = { token: SECRET };

  async function withFailed(rows, options = {}) {
    const inbox = await setUp(options);
    if (options.stateStore) inbox.env.QUEUE_STATE_STORE = 'true';
    await inbox.insert(...rows.map((row) => mail(row)));
    const app = await inbox.work([Mail, Invoice], { queues: ['mail', 'default'], schemaGraceSeconds: 0 });
    const ids = (await inbox.failed(app, rows.length)).map(({ id }) => id);
    await app.close();
    return { ...inbox, ids };
  }

  async function expectRedacted(rows) {
    const { ids, cli, json, dashboard, backend, logs, connect } = await withFailed(rows);
    const shown = [logs];
    const lines = [
      'failed list',
      'failed summary',
      'job search',
      'doctor',
      ...ids.flatMap((id) => [`failed show --id=${id}`, `job show --id=${id}`]),
    ];
    for (const line of lines) {
      const { out, err } = await cli(line);
      expect(out).not.toBe('');
      expect(out).not.toContain('\x1b');
      shown.push(out, err, await json(line));
    }
    expect((await json(`job search --text=${SECRET}`)).jobs).toEqual([]);

    const { admin } = await connect([Mail, Invoice]);
    for (const id of ids) shown.push(await admin.explain({ id }));
    expect((await admin.failed.list({ filter: { text: SECRET } })).jobs).toEqual([]);

    const { get } = await dashboard();
    for (const page of [
      'page=failures',
      'page=search&state=failed',
      'page=queue&queue=default&state=failed',
      ...ids.map((id) => `page=job&id=${id}`),
    ]) {
      const { status, text } = await get(page);
      expect(status).toBe(200);
      expect(text).not.toContain(MARKUP);
      shown.push(text);
    }

    const board = await BoardFixture.open({ default: backend() }, [
      ...provideJobs(Invoice),
      provider(JobHandler(Mail), () => undefined),
    ]);
    const { jobs } = await board.queue('mail', 'failed');
    expect(jobs).not.toEqual([]);
    expect(JSON.stringify([shown, jobs])).not.toContain(SECRET);
  }

  test('are redacted and escaped in every display', () =>
    expectRedacted([
      { args: `{"token": ${SECRET}` },
      { name: 'Invoice', args },
      { args, queue: MARKUP + SECRET },
      { name: MARKUP, args },
      { name: '\x1b[2J', args },
      { name: args },
    ]));

  test('are redacted if they are oversized', { tags: ['release'] }, () =>
    expectRedacted([{ args: { ...args, more: 'x'.repeat(MAX_BODY_BYTES) } }]),
  );

  test.each([{}, { stateStore: true, track: true }])('are retried by every tool with %o', async (options) => {
    const { ids, json, dashboard, waiting, work, ran } = await withFailed(
      ['A', 'A', 'B', 'A'].map((name) => ({ name })),
      options,
    );
    const { post, admin } = await dashboard();
    expect((await json(`failed retry --id=${ids[0]}`)).jobs).toMatchObject([{ outcome: 'retried' }]);
    const { status } = await post({ do: 'retry-job', id: ids[1] });
    expect(status).toBe(303);
    expect(await admin.failed.retryMatching({ name: 'B' })).toMatchObject({ matched: 1, changed: 1 });
    expect(await json('failed retry --all --queue=default')).toMatchObject({ retried: 1 });
    expect(await waiting()).toBe(4);
    for (const id of ids) expect((await admin.explain({ id })).job).toBeNull();
    await work([defineJob('A'), defineJob('B')]);
    await ran(4);
  });
});
