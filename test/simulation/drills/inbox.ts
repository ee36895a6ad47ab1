import type Database from 'better-sqlite3';
import { defineJob, Job } from '../../../lib/index.js';
import { clock, sleep } from '../clock.js';
import { encryptionOf } from '../secrets.js';
import { type Drill, Task } from './drill.js';
import { openDatabase } from './sqlite.js';

class Invoice {
  constructor(
    readonly label: string,
    readonly dueAt: Date,
    readonly account: bigint,
  ) {}
}
Reflect.defineMetadata('design:paramtypes', [String, Date, BigInt], Invoice);
Job()(Invoice);

const INVOICE = { dueAt: '2030-05-01 09:30:00+02', account: 4711 };
const INVALID_ROWS = [
  { name: 'task', args: '{"label":"bad"}', queue: 'no queue!' },
  { name: 'task', args: '{"label":"bad"}', metadata: '{"bullmq":"1"}' },
  { name: 'task', args: '{"label":' },
  { name: 'task', args: '{"label":"bad"}', priority: 1_000 },
  { name: 'Invoice', args: '"{}"' },
];
/** These wait ten minutes for a deploy. */
const UNFIT_ROWS = [
  { name: 'Unknown' },
  { name: 'Invoice', args: '{"label":"bad"}' },
  { name: 'Invoice', args: JSON.stringify({ ...INVOICE, label: 'bad', acount: 1 }) },
  { name: 'task', args: '{"label":"bad","ids":[9007199254740993]}' },
  { name: 'task', args: '{"label":"bad","at":{"$date":"2030-05-01 09:30"}}' },
];

function insert(db: Database.Database, row: object) {
  // The column's default would come from the real clock.
  const values = { ...row, inserted_at: Date.now() };
  const names = Object.keys(values);
  db.prepare(`insert into kinetis_queue_inbox (${names}) values (${names.map((name) => `@${name}`)})`).run(
    values,
  );
}

const rowOf = (label: string, columns = {}) => ({
  name: 'task',
  args: JSON.stringify({ label }),
  ...columns,
});

/** Each good row of the inbox gives one job, next to rows that are rolled back, delayed, duplicates or invalid. */
export async function inboxes(drill: Drill) {
  const { db, transact, backend } = await openDatabase(drill, { inbox: true });
  const connections = () => ({ default: backend() });
  const client = await drill.connect(connections());
  const { admin } = client;
  const labels = drill.some(3, 8, (index) => `job${index}`);
  const dueAt = Date.now() + 3_000;
  const rows = [
    ...labels.map((label) => rowOf(label, { priority: drill.integer(-5, 5), metadata: '{"tenant":"acme"}' })),
    ...['keyed', 'keyed'].map((label) =>
      rowOf(label, { unique_key: 'a', run_at: new Date(dueAt).toISOString() }),
    ),
    { name: 'Invoice', args: JSON.stringify({ ...INVOICE, label: 'invoice' }) },
    ...INVALID_ROWS,
    ...UNFIT_ROWS,
  ];
  for (const row of drill.sample(rows, rows.length)) insert(db, row);
  await transact('rollback', async () => insert(db, rowOf('rolled-back')));
  drill.expect('The demand of the rows', (await admin.demand()).total, rows.length);

  const invoices = [];
  const handlers = [
    [Invoice, (invoice) => void invoices.push([invoice.dueAt.toISOString(), String(invoice.account)])],
  ];
  const workers = [
    await drill.worker({ connections, handlers }),
    await drill.worker({ connections, handlers }),
  ];
  await sleep(5_000);
  drill.expect('The jobs that have run', drill.labels, [...labels, 'keyed']);
  drill.expect('Whether the delayed row has waited', drill.runsOf('keyed')[0].at >= dueAt, true);
  drill.expect('The arguments of the invoice', invoices, [['2030-05-01T07:30:00.000Z', '4711']]);
  const failedCount = async () => (await admin.failed.list({ limit: 50 })).jobs.length;
  drill.expect('The rows that have failed at once', await failedCount(), INVALID_ROWS.length);
  drill.expect(
    'Whether a finding names the postponed rows',
    (await admin.findings({ waitedSeconds: 1 })).some(({ cause }) => cause === 'inbox'),
    true,
  );
  for (const worker of workers) await worker.stop();

  await sleep(601_000);
  const last = await drill.worker({ connections, handlers });
  await drill.expectSoon(
    'The rows that have failed after ten minutes',
    failedCount,
    INVALID_ROWS.length + UNFIT_ROWS.length,
  );
  drill.expect('The jobs that have run by then', drill.labels, [...labels, 'keyed']);
  await last.stop();
  await client.close();
}

const Tracked = defineJob('tracked', { track: true });

/** A keyed row waits for a separate state store that is down, and a trigger rejects another. Neither holds up the rest. */
export async function stuckRows(drill: Drill) {
  Object.assign(drill.ledger.settings, { profile: 'separate-store', isDurable: true });
  const encryption = encryptionOf(clock.process, drill.ledger.settings);
  const { db, backend } = await openDatabase(drill, { inbox: true, stateStore: 'state', encryption });
  const connections = (process) => ({ default: backend(), state: drill.connections(process).state });
  const handlers = [[Tracked, ({ data }) => drill.work(data)]];
  const worker = await drill.worker({ connections, handlers });
  await sleep(1_000);
  db.exec(`create trigger no_poison before insert on kinetis_queue_jobs when new.body like '%poison%'
    begin select raise(abort, 'Planned.'); end`);
  const labels = drill.some(2, 6, (index) => `job${index}`);
  const rows = [
    ...labels.map((label) => rowOf(label)),
    rowOf('keyed', { name: 'tracked', unique_key: 'a' }),
    rowOf('poison'),
  ];
  drill.servers.arm(undefined, [{ type: 'refuse', server: 'store', rate: 1, forMs: 8_000 }]);
  for (const row of drill.sample(rows, rows.length)) insert(db, row);
  await sleep(7_000);
  drill.expect('The jobs that have run in the outage', drill.labels, labels);
  await drill.expectSoon('The jobs that have run after it', () => drill.labels, [...labels, 'keyed'], 35_000);
  const count = (table: string) => db.prepare(`select count(*) from kinetis_queue_${table}`).pluck().get();
  drill.expect('The rows that are left or have failed', count('inbox') + count('failed_jobs'), 1);
  await worker.stop();
}

/** Rows that replace a job arrive in bursts, also while it runs. A trigger keeps one other row from being deleted. */
export async function changingRows(drill: Drill) {
  const { db, backend } = await openDatabase(drill, { inbox: true });
  const connections = () => ({ default: backend() });
  const client = await drill.connect(connections());
  const workers = [await drill.worker({ connections }), await drill.worker({ connections })];
  db.exec(`create trigger keep before delete on kinetis_queue_inbox when old.args like '%kept%'
    begin select raise(ignore); end`);
  const invalid = [
    rowOf('no-key', { on_duplicate: 'replace' }),
    rowOf('no-policy', { unique_key: 'c', on_duplicate: 'join' }),
    { name: 'task', args: `${'['.repeat(2_000)}${']'.repeat(2_000)}` },
  ];
  for (const row of [...invalid, rowOf('kept')]) insert(db, row);

  const lastChanges = new Map<string, string>();
  for (const index of drill.some(8, 20, (each) => each)) {
    const key = drill.pick(['a', 'b']);
    const args = JSON.stringify({ label: `${key}${index}`, ms: drill.pick([30, 1_500]), prices: { 7: 100 } });
    insert(db, { name: 'task', args, unique_key: key, on_duplicate: 'replace' });
    lastChanges.set(key, `${key}${index}`);
    await sleep(drill.pick([0, 0, 200, 1_200]));
  }
  await sleep(10_000);
  for (const [key, label] of lastChanges) {
    const runs = drill.runs.filter((run) => run.label.startsWith(key));
    drill.expect(`The last run of the key ${key}`, runs.at(-1)?.label, label);
    const overlapping = runs.filter(({ at }, index) => at < (runs[index - 1]?.endedAt ?? 0));
    drill.expect('Its runs that overlap', overlapping, []);
  }
  drill.expect('The failed rows', (await client.admin.failed.list()).jobs.length, invalid.length);
  drill.expect('The runs of a row that cannot be deleted', drill.runsOf('kept'), []);
  db.exec('drop trigger keep');
  await drill.expectSoon('Its runs once it can', () => drill.runsOf('kept').length, 1, 35_000);
  for (const worker of workers) await worker.stop();

  const withoutStore = () => ({ default: backend({ stateStore: false }) });
  const last = await drill.worker({ connections: withoutStore });
  insert(db, rowOf('no-store', { unique_key: 'd', on_duplicate: 'replace' }));
  insert(db, { name: 'task', args: JSON.stringify(JSON.stringify({ label: 'twice' })) });
  const failedCount = async () => (await client.admin.failed.list()).jobs.length;
  await drill.expectSoon('The failed rows without a state store', failedCount, invalid.length + 1);
  await drill.expectSoon('The runs of a row that was encoded twice', () => drill.runsOf(undefined).length, 1);
  await last.stop();
  await client.close();
}

/** One of two tenants is erased while workers convert their rows. Some of the rows are delayed, invalid or unknown. */
export async function erasedRows(drill: Drill) {
  const { db, backend } = await openDatabase(drill, { inbox: true });
  const connections = () => ({ default: backend() });
  const client = await drill.connect(connections());
  client.handle(Task, ({ data }, delivery) => drill.work(data, delivery));
  const tables = db.prepare("select name from sqlite_master where type = 'table'").pluck().all();
  const tablesWith = (text: string) =>
    tables.filter((table) => JSON.stringify(db.prepare(`select * from ${table}`).all()).includes(text));
  const indexes = drill.some(3, 8, (index) => index);
  const rowsOf = (tenant: string) =>
    [
      ...indexes.map((index) =>
        rowOf(`${tenant}${index}`, { unique_key: drill.pick([`${tenant}${index}`, null]) }),
      ),
      rowOf(`${tenant}-delayed`, { run_at: new Date(Date.now() + 8_000).toISOString() }),
      { name: 'task', args: `{"label":"${tenant}` },
      { name: 'Unknown', args: `"${tenant}"` },
    ].map((row) => ({ ...row, metadata: JSON.stringify({ tenant }) }));
  const workers = [await drill.worker({ connections }), await drill.worker({ connections })];
  const rows = [...rowsOf('acme'), ...rowsOf('globex')];
  for (const row of drill.sample(rows, rows.length)) {
    insert(db, row);
    await sleep(drill.pick([0, 0, 20, 200]));
  }

  const remaining = async () => (await client.admin.erase({ metadata: { tenant: 'acme' } })).remaining;
  await drill.expectSoon('What remains of the erased tenant', remaining, []);
  const erasedAt = Date.now();
  drill.expect('The tables that still have its data', tablesWith('acme'), []);
  await sleep(10_000);
  const lateRuns = drill.runs.filter(({ label, at }) => label.startsWith('acme') && at > erasedAt);
  drill.expect('Its runs after the erasure', lateRuns, []);
  drill.expect(
    'The runs of the other tenant',
    drill.labels.filter((label) => label.startsWith('globex')),
    ['globex-delayed', ...indexes.map((index) => `globex${index}`)],
  );
  drill.expect('Its failed rows', (await client.admin.failed.list()).jobs.length, 1);
  drill.expect(
    'The reasons against erasing a group, which only the unknown class could tell',
    (await client.admin.erase({ group: 'none' })).remaining.map(({ reason }) => reason),
    ['unreadable'],
  );
  drill.expect('Whether that row stays', tablesWith('globex').includes('kinetis_queue_inbox'), true);
  for (const worker of workers) await worker.stop();
  await client.close();
}
