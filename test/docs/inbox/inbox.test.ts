// Runs the examples of docs/guides/inbox.md as the page has them.
import { execFile } from 'node:child_process';
import { readFileSync, symlinkSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { describe, expect, test } from 'vitest';
import { Arg, defineJob, Job } from '../../../lib/index.js';
import { migrateSqlQueue } from '../../../lib/sql.js';
import { commandLine } from '../../cli/support/command-line.js';
import {
  DATABASES,
  inboxAt,
  openInbox,
  openProducer,
  openSecuredInbox,
} from '../../features/inbox/inbox-fixture.js';
import { isTested } from '../../support/servers.js';
import { driverNamed, newRole } from '../../support/sql/servers.js';
import { databaseAt } from '../../support/sql/state.js';
import { toJavaScript } from '../../support/to-javascript.mjs';
import { codeBlocks, matches } from '../pages.js';
import { RemindCustomer, SendInvoice } from './billing.jobs.js';

const run = promisify(execFile);
const page = readFileSync('docs/guides/inbox.md', 'utf8');
const example = (name: string) => codeBlocks(page).find(({ marker }) => marker === `example: ${name}`).code;

test.runIf(isTested('postgres'))('psql pushes an invoice, and a reminder for each unpaid order', async () => {
  const inbox = await openInbox('postgres');
  await inbox.query(`
    create table orders (id integer, due_at timestamptz, paid_at timestamptz);
    insert into orders values (1, '2020-05-01 07:30:00.123456Z', null), (2, now(), now()), (3, now() + interval '4 days', null)`);
  const app = await inbox.work([SendInvoice, RemindCustomer]);
  const { user, password, host, port, database } = inbox.connection;
  const env = {
    DATABASE_URL: `postgresql://${user}@${host}:${port}/${database}`,
    PGPASSWORD: password,
    PGTZ: 'Europe/Oslo',
  };

  const { stderr } = await run('sh', ['-c', example('psql')], { env: { ...process.env, ...env } });
  await inbox.query(example('reminders'));

  expect(stderr).not.toContain('ERROR');
  expect(await inbox.ran(2)).toStrictEqual([
    new SendInvoice(4711),
    new RemindCustomer(1, new Date('2020-05-01T07:30:00.123Z')),
  ]);
  await inbox.emptied();
  expect(await app.queue.counts('default')).toMatchObject({ ready: 0, delayed: 1 });
});

describe.runIf(isTested('postgres'))('on PostgreSQL', () => {
  test('the trigger that replaces turns a burst of changes into one job', async () => {
    const inbox = await openInbox('postgres', { stateStore: true });
    await inbox.query('create table products as select 7 as id, 0 as price');
    await inbox.query(example('replace'));
    await inbox.query('update products set price = 1; update products set price = 2');
    const { queue } = await inbox.work([defineJob('ReindexProduct')]);
    await inbox.emptied();
    await (await queue.find('reindex-7')).result();
    expect(await inbox.ran(1)).toMatchObject([{ data: { productId: 7 } }]);
  });

  test('the policy lets a worker convert rows', async () => {
    const { owner, worker, role } = await openSecuredInbox();
    await owner.query(example('policy').replace('queue_worker', role));
    await owner.insert({ name: 'SendInvoice', args: { orderId: 1 } });
    const { admin } = await worker.work([SendInvoice]);
    expect(await worker.ran(1)).toStrictEqual([new SendInvoice(1)]);
    expect((await admin.findings()).filter(({ cause }) => cause === 'inbox')).toEqual([]);
  });

  test("Supabase's trigger pushes for a web client, which cannot use the inbox itself", async () => {
    // Roles belong to the whole server, so each has a name of its own. As on Supabase, the owner is no superuser.
    const [owner, anon, authenticated] = [await newRole(), await newRole(), await newRole()];
    const { connection, execute } = await databaseAt(0, driverNamed('postgresql'));
    await execute(
      `create schema kinetis_queue authorization ${owner}; grant create on schema public to ${owner}`,
    );
    const asOwner = { ...connection, user: owner, password: 'secret' };
    await migrateSqlQueue(asOwner, { schema: 'kinetis_queue', inbox: true });
    const inbox = await inboxAt(asOwner, { schema: 'kinetis_queue' }, 'kinetis_queue.kinetis_queue_inbox');
    await inbox.query(`
      alter table kinetis_queue.kinetis_queue_inbox enable row level security;
      create table public.orders (id integer); grant insert on public.orders to ${authenticated}`);
    await inbox.query(example('supabase').replace('anon, authenticated', `${anon}, ${authenticated}`));
    await inbox.work([SendInvoice]);

    const client = await openProducer(
      { ...asOwner, user: authenticated },
      'kinetis_queue.kinetis_queue_inbox',
    );
    await client.query('insert into orders values (1)');

    expect(await inbox.ran(1)).toStrictEqual([new SendInvoice(1)]);
    await expect(client.insert({ name: 'SendInvoice' })).rejects.toMatchObject({ code: '42501' });
  });
});

// It needs no server, but the fast tier must run without Python.
test.runIf(isTested('postgres'))('Python pushes a job with its order', async () => {
  const inbox = await openInbox('sqlite');
  await inbox.query('create table orders (id integer primary key, email text)');
  await inbox.work([SendInvoice]);
  const cwd = dirname(inbox.connection.file);
  symlinkSync(inbox.connection.file, join(cwd, 'shop.sqlite'));

  await run('python3', ['-c', example('python')], { cwd });

  expect(await inbox.ran(1)).toStrictEqual([new SendInvoice(1)]);
});

describe.each(DATABASES)('on %s', (database) => {
  test('the trigger pushes a job for a committed order, and none after a rollback', async () => {
    const inbox = await openInbox(database);
    await inbox.query('create table orders (id integer primary key)');
    await inbox.query(example(database === 'postgres' ? 'trigger on PostgreSQL' : 'trigger'));
    await inbox.work([SendInvoice]);

    for (const [id, end] of ['rollback', 'commit'].entries()) {
      await inbox.query('begin');
      await inbox.query(`insert into orders values (${id})`);
      await inbox.query(end);
    }

    expect(await inbox.ran(1)).toStrictEqual([new SendInvoice(1)]);
    expect(await inbox.waiting()).toBe(0);
  });

  test('a boolean column fits a boolean parameter', async () => {
    @Job()
    class PackOrder {
      constructor(readonly isGift: boolean) {}
    }
    const inbox = await openInbox(database);
    await inbox.query('create table orders (is_gift boolean)');
    await inbox.query('insert into orders values (true), (false)');
    await inbox.query(`
      insert into kinetis_queue_inbox (name, args)
      select 'PackOrder', ${database === 'postgres' ? 'json_build_object' : 'json_object'}('isGift', is_gift) from orders`);

    await inbox.work([PackOrder]);

    expect(await inbox.ran(2)).toStrictEqual([new PackOrder(true), new PackOrder(false)]);
  });
});

describe.runIf(isTested('sqlite'))('the guide', () => {
  class AddressDto {
    city = 'Oslo';
  }
  class OrderDto {
    to = new AddressDto();
  }

  /** Compiles a job from the first cell of a row. */
  function jobWith(declaration: string, name: string) {
    const source = declaration.startsWith('defineJob')
      ? `class ${name} extends ${declaration}('${name}') {}`
      : `@Job() class ${name} { constructor(${declaration.replace(/\w+:/, 'readonly $&')}) {} }`;
    const scope = { Arg, defineJob, Job, AddressDto, OrderDto };
    const code = `${toJavaScript(source, 'job.ts')}; return ${name};`;
    return new Function(...Object.keys(scope), code)(...Object.values(scope));
  }

  test('shows how to write each type', async () => {
    const rows = [...page.matchAll(/^\| `(.+?)` +\| `(\{.+\})`/gm)];
    const inbox = await openInbox();
    await inbox.insert(...rows.map(({ 2: args }, index) => ({ name: `Example${index}`, args })));

    await inbox.work(rows.map(([, declaration], index) => jobWith(declaration, `Example${index}`)));

    const [time, pdf] = [new Date('2030-05-01T07:30:00Z'), Buffer.from('%PDF')];
    expect((await inbox.ran(rows.length)).map((job) => ({ ...job }))).toStrictEqual([
      { paidAt: time },
      { accountId: 9007199254740993n },
      { pdf },
      { order: { id: 4711n, files: [pdf] } },
      { to: new AddressDto() },
      { order: new OrderDto() },
      { data: { dueAt: time } },
    ]);
  });

  test('has the commands that show a failed row, and retry it under a new id', async () => {
    const inbox = await openInbox();
    await inbox.insert({ name: 'SendInvoice', args: { orderId: 4711 } });
    const beforeDeploy = await inbox.work([RemindCustomer], { schemaGraceSeconds: 0 });
    const [{ id }] = await inbox.failed(beforeDeploy);
    await beforeDeploy.close();
    const env = { QUEUE_CONNECTION: 'sql', DB_URL: `sqlite:${inbox.connection.file}` };

    const results = [];
    for (const line of matches(example('retry'), /^npx kinetis-queue (.+)/gm))
      results.push(await commandLine(line.replace('<id>', id).split(' '), { env }));
    await inbox.work([SendInvoice]);

    expect(results).toMatchObject([
      { code: 0, out: expect.stringContaining(id) },
      { code: 0, out: expect.stringContaining('4711') },
      { code: 0 },
    ]);
    expect(await inbox.ran(1)).toStrictEqual([new SendInvoice(4711)]);
    expect(inbox.runs[0].delivery.id).not.toBe(id);
  });
});
