import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Client } from 'pg';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { codeBlocks } from '../docs/pages.js';
import { eventually, Shop } from './support/shop.js';

const BLOCKS = codeBlocks(readFileSync('docs/recipes/csv-import.md', 'utf8'));

let shop: Shop;

beforeAll(async () => {
  shop = await Shop.create('csv-import');
  shop.addFixture('header-login.ts');
  shop.replace('src/queue.config.ts', 'monitoring: true,', 'leaseSeconds: 5, monitoring: true,');
  await shop.follow('csv-import');
});

afterAll(() => shop.remove());

/** The routes of the recipe, as one user calls them. */
function routesOf(url: string, user: string) {
  const headers = { 'x-user': user, 'content-type': 'text/csv' };
  const request = (id: string, method = 'GET') => fetch(`${url}/imports/${id}`, { method, headers });
  const status = async (id: string) => (await request(id)).json();
  return {
    request,
    status,
    upload: async (body: string | Buffer) =>
      (await fetch(`${url}/imports`, { method: 'POST', headers, body })).text(),
    end: (id: string) =>
      eventually(async () => {
        const found = await status(id);
        expect(['succeeded', 'failed', 'cancelled']).toContain(found.state);
        return found;
      }),
    rows: () =>
      shop.database.query(`select email, name from customers where owner = '${user}' order by email`),
  };
}

const fileWith = (count: number): string =>
  `email,name\nbad,Ada\n${Array.from({ length: count }, (_, index) => `${index}@example.com,User\n`).join('')}`;

/** Makes the batch with this address wait in the database, until `release()`. */
async function block(owner: string, email: string) {
  const client = new Client(shop.database.url);
  await client.connect();
  onTestFinished(() => client.end());
  await client.query(`begin; insert into customers values ('${owner}', '${email}', 'Blocker')`);
  const blocked =
    "select 1 from pg_stat_activity where datname = current_database() and wait_event = 'transactionid' and query like '%customers%unnest%'";
  return {
    reached: () => eventually(async () => expect(await shop.database.query(blocked)).not.toEqual([])),
    release: () => client.query('rollback'),
  };
}

test("the page's commands end with the summary that it shows, and delete the file", async () => {
  const { url } = await shop.startWeb({ NODE_ENV: 'development', RUN_WORKER: 'true' });
  const { code } = BLOCKS.find((block) => block.code.includes('curl'));
  await shop.run(`${code.replaceAll('http://localhost:3000', url)}\nprintf %s $id > id`);
  const routes = routesOf(url, '1');

  expect(await routes.end(shop.read('id'))).toEqual(
    JSON.parse(BLOCKS.find(({ language }) => language === 'json').code),
  );
  expect(await routes.rows()).toHaveLength(200_000);
  expect(readdirSync(join(shop.folder, 'uploads'))).toEqual([]);
});

test('files give the same customers however they were saved', async () => {
  const { url } = await shop.startWeb({ RUN_WORKER: 'true' });
  const plain = 'email,name\nada@example.com,"King, Ada; ""Countess"""\nzoe@example.com,Zoë\n';
  const separated = (by: string) => plain.replaceAll(/(email|\.com),/g, `$1${by}`);
  const files = {
    plain,
    'BOM and CRLF': `\uFEFF${plain.replaceAll('\n', '\r\n')}`,
    'mixed line ends': plain.replace('\n', '\r').replace('\n', '\r\n').trimEnd(),
    semicolons: `sep=;\n${separated(';')}`,
    'UTF-16 with tabs': Buffer.from(`\uFEFF${separated('\t').replaceAll('\n', '\r\n')}`, 'utf16le'),
    'a title and blank rows': `Customers\n\n${plain.replaceAll('\n', '\n\n,\n  \n')}`,
    'other columns':
      '"Id";" Name ";"EMAIL"\n1;"King, Ada; ""Countess""";Ada@example.com \n2;Zoë;zoe@example.com;\n',
    'a repeated address': plain.replace('\n', '\nzoe@example.com,Earlier\n'),
  };
  for (const [name, file] of Object.entries(files)) {
    const routes = routesOf(url, name);
    expect(await routes.end(await routes.upload(file)), name).toMatchObject({
      state: 'succeeded',
      summary: { rejected: 0 },
    });
    expect(await routes.rows(), name).toEqual([
      { email: 'ada@example.com', name: 'King, Ada; "Countess"' },
      { email: 'zoe@example.com', name: 'Zoë' },
    ]);
  }
});

test('bad rows are reported by their numbers, and a bad file fails with a message', async () => {
  const { url, post } = await shop.startWeb({ RUN_WORKER: 'true', NODE_ENV: 'development' });
  const routes = routesOf(url, '1');
  const run = async (file: string | Buffer) => routes.end(await routes.upload(file));
  const lines = [
    'email,name',
    '',
    'a@b,Zoë',
    'a@b,King, Ada',
    'a@b,N\0L',
    'a@b',
    'a@b,Ada',
    ...Array(50).fill('a@b,Zoë'),
  ];

  const { summary } = await run(Buffer.from(lines.join('\n'), 'latin1'));
  expect(summary).toMatchObject({ imported: 1, rejected: 54 });
  expect(summary.problems.map((text: string) => Number(/\d+/.exec(text)))).toEqual([
    3, 4, 5, 6, 8, 9, 10, 11, 12, 13,
  ]);

  for (const file of ['', 'id,title\n1,Tea\n'])
    expect(await run(file)).toMatchObject({ state: 'failed', message: expect.stringContaining('"email"') });
  for (const rest of ['', 'a@b,Ada\n'.repeat(50_000)])
    expect(await run(`email,name\n\na@b,"Ada\n${rest}`)).toMatchObject({
      state: 'failed',
      message: expect.stringMatching(/\b3\b/),
    });
  expect((await post('/imports', { not: 'a file' })).status).toBe(400);
});

test('after a crash, the import continues from its checkpoint and counts each row once', async () => {
  const routes = routesOf((await shop.startWeb()).url, 'crash');
  const blocker = await block('crash', '2500@example.com');
  const worker = shop.start(['dist/worker']);
  const id = await routes.upload(fileWith(5_000));
  await blocker.reached();
  await eventually(async () =>
    expect(await routes.status(id)).toMatchObject({
      state: 'running',
      summary: { imported: 1_999, rejected: 1 },
    }),
  );
  process.kill(worker.pid, 'SIGKILL');
  await worker.exitCode;
  await blocker.release();
  await shop.database.query(
    "update customers set name = 'Kept' where owner = 'crash' and email = '7@example.com'",
  );

  shop.start(['dist/worker']);
  expect(await routes.end(id)).toMatchObject({
    state: 'succeeded',
    summary: { percent: 100, imported: 5_000, rejected: 1, problems: [expect.any(String)] },
  });
  const rows = await routes.rows();
  expect(rows).toHaveLength(5_000);
  expect(rows).toContainEqual({ email: '7@example.com', name: 'Kept' });
});

test('only the owner sees and cancels an import, whose summary then matches the stored rows', async () => {
  const { url } = await shop.startWeb();
  const routes = routesOf(url, 'cancel');
  const blocker = await block('cancel', '2500@example.com');
  const worker = shop.start(['dist/worker']);
  const id = await routes.upload(fileWith(50_000));
  await blocker.reached();
  await eventually(async () => expect((await routes.status(id)).summary.imported).toBe(1_999));
  for (const method of ['GET', 'DELETE'])
    expect((await routesOf(url, 'eve').request(id, method)).status).toBe(404);

  expect(await (await routes.request(id, 'DELETE')).json()).toEqual({ cancelled: true });
  await blocker.release();
  await eventually(() => expect(worker.output()).toContain('job.cancelled'));
  await worker.stop();

  const { state, summary } = await routes.status(id);
  const stored = (await routes.rows()).length;
  expect(state).toBe('cancelled');
  expect(stored).toBeLessThan(50_000);
  expect(summary.imported).toBe(stored);
});
