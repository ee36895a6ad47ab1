// Transactions, the outbox and the inbox need SQL, so these drills have a real SQLite file. It reads the virtual clock, and
// responds without a delay or a fault.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import Database from 'better-sqlite3';
import { defineJob, Job, memory } from '../../../lib/index.js';
import { migrateSqlQueue, sql } from '../../../lib/sql.js';
import { listHistory } from '../audit.js';
import { clock, sleep } from '../clock.js';
import { encryptionOf } from '../secrets.js';
import { type Drill, Task } from './drill.js';

/** What `kinetis_now()` becomes on SQLite. */
const REAL_NOW = "cast(round(unixepoch('subsec') * 1000) as integer)";

const task = (label: string, ms?: number) => new Task({ label, ms });
const Payment = defineJob('payment');

/** Makes each statement of this Node process read the virtual clock. The library opens its own handles. */
const { prepare } = Database.prototype;
const withClock = new WeakSet();
Database.prototype.prepare = function (text: string) {
  if (!withClock.has(this)) withClock.add(this.function('virtual_now', () => BigInt(Date.now())));
  return prepare.call(this, text.replaceAll(REAL_NOW, 'virtual_now()'));
};

async function openDatabase(drill: Drill, options = {}) {
  // The backend remembers when it last let the event loop run, which is time 0 only in the first run of a process.
  await sleep(100);
  const folder = mkdtempSync(join(tmpdir(), 'kinetis-simulation-'));
  const connection = { driver: 'sqlite', file: join(folder, 'queue.sqlite') } as const;
  await migrateSqlQueue(connection, options);
  const db = new Database(connection.file);
  drill.cleanUps.push(() => (db.close(), rmSync(folder, { recursive: true })));
  async function transact<T>(
    end: 'commit' | 'rollback',
    work: (options: { transaction: unknown }) => Promise<T>,
  ) {
    db.exec('begin immediate');
    return work({ transaction: db }).finally(() => db.exec(end));
  }
  const backend = (own = {}) =>
    sql({ connection, synchronous: 'normal', leaseSeconds: 10, stateStore: true, ...options, ...own });
  return { db, transact, backend };
}

/** Pushes with every policy take turns at a key, in transactions that commit or roll back. */
export async function transactions(drill: Drill) {
  const { db, transact, backend } = await openDatabase(drill);
  const connections = () => ({ default: backend() });
  const client = await drill.connect(connections());
  const { queue } = client;
  const expected = [];
  for (const uniqueKey of ['a', 'b', 'c']) {
    let holder: { id: string; label: string };
    for (const label of drill.some(4, 6, (index) => `${uniqueKey}${index}`)) {
      const onDuplicate = drill.pick(['drop', 'join', 'replace']);
      const end = drill.pick(['commit', 'commit', 'rollback', undefined]);
      const push = (options = {}) =>
        queue.push(task(label), { uniqueKey, onDuplicate, track: true, ...options });
      const pushTwice = async (options) => [
        await push(options),
        await push({ ...options, onDuplicate: 'join' }),
      ];
      const [id, joined] = await (end ? transact(end, pushTwice) : pushTwice({}));
      const isNew = holder === undefined || onDuplicate === 'replace';
      const reply = id && (id === holder?.id ? 'joined' : 'new');
      drill.expect(
        `The reply to ${label} with ${onDuplicate}`,
        reply,
        isNew ? 'new' : { drop: null, join: 'joined' }[onDuplicate],
      );
      drill.expect('Whether a second push joins the holder', joined === (id ?? holder.id), true);
      if (isNew && end !== 'rollback') holder = { id, label };
    }
    if (holder) expected.push(holder.label);
  }
  for (const end of ['commit', 'rollback']) {
    await transact(end, (options) =>
      queue.batch([task(`member-${end}`)], { ...options, onSuccess: task(`callback-${end}`) }),
    );
    if (end === 'commit') expected.push('member-commit', 'callback-commit');
  }

  // This handler commits its job's end with its own work, and then throws.
  db.exec('create table payments (label text)');
  async function pay({ data }, delivery) {
    await transact('commit', async (options) => {
      db.prepare('insert into payments values (?)').run(data.label);
      await delivery.complete({ ...options, result: 'paid' });
    });
    throw new Error('Planned.');
  }
  const handlers = [[Payment, pay]];
  const workers = [
    await drill.worker({ connections, handlers }),
    await drill.worker({ connections, handlers }),
  ];
  await sleep(3_000);
  drill.expect('The jobs that have run', drill.labels, expected.sort());
  const batch = await queue.batch([{ job: new Payment({ label: 'paid' }), track: true, maxAttempts: 3 }]);
  drill.expect('The batch of a completed job', (await batch.wait()).state, 'succeeded');
  drill.expect('Its payments', db.prepare('select label from payments').pluck().all(), ['paid']);

  await queue.push(task('running', 2_000), { uniqueKey: 'd', track: true });
  await sleep(1_000);
  for (const label of ['replaced', 'replacement'])
    await transact('commit', (options) =>
      queue.push(task(label), { uniqueKey: 'd', onDuplicate: 'replace', ...options }),
    );
  await sleep(4_000);
  const [running, replacement] = ['running', 'replacement'].map((label) => drill.runsOf(label));
  drill.expect('The runs of a replaced job', drill.runsOf('replaced'), []);
  drill.expect(
    'Whether its replacement has waited for the running job',
    replacement.map(({ at }) => at >= running[0].endedAt),
    [true],
  );
  for (const worker of workers) await worker.stop();
  await client.close();
}

/** Lazy jobs call `complete()` while they are read and cancelled. Each has paid exactly if it has succeeded. */
export async function completions(drill: Drill) {
  const { db, transact, backend } = await openDatabase(drill);
  const connections = () => backend();
  const client = await drill.connect(connections());
  db.exec('create table payments (label text)');
  async function pay({ data }, delivery) {
    await sleep(data.beforeMs);
    await transact(delivery.attempts === 1 ? data.end : 'commit', async (options) => {
      await delivery.complete({ ...options, result: data.label });
      db.prepare('insert into payments values (?)').run(data.label);
    });
    await sleep(data.afterMs);
  }
  const prefetch = drill.pick([undefined, undefined, 2]);
  const worker = await drill.worker({ connections, handlers: [[Payment, pay]], prefetch });
  const succeeded = [];
  for (let index = 0; index < 12; index += 1) {
    const [beforeMs, afterMs] = drill.some(2, 2, () => drill.pick([1, 100, 1_500]));
    const data = {
      label: `payment${index}`,
      beforeMs,
      afterMs,
      end: drill.pick(['commit', 'commit', 'rollback']),
    };
    const job = client.queue.job(
      await client.queue.push(new Payment(data), { track: true, maxAttempts: 2, backoff: 0 }),
    );
    await sleep(drill.pick([1, 50, 150, 1_400, 1_600]));
    drill.expect(`Whether ${data.label} is known`, (await job.status()) !== null, true);
    const isCancelled = drill.chance(0.5) && (await job.cancel());
    const outcome = await job.result().catch((error) => error.name);
    drill.expect(`The outcome of ${data.label}`, outcome, isCancelled ? 'JobCancelledException' : data.label);
    if (!isCancelled) succeeded.push({ id: job.id, label: data.label });
  }
  await worker.stop();
  drill.expect(
    'The payments',
    db.prepare('select label from payments').all(),
    succeeded.map(({ label }) => ({ label })),
  );
  drill.expect(
    'The history',
    await listHistory(client.admin, 'succeeded'),
    succeeded.map(({ id }) => id).toReversed(),
  );
  await client.close();
}

/** Jobs wait in the outbox while their queue's server is down. Some are moved or cancelled there. */
export async function outboxes(drill: Drill) {
  const { transact, backend } = await openDatabase(drill);
  drill.ledger.settings.backendOptions = { outbox: 'db', stateStore: 'db' };
  const connections = (process?) => ({ default: drill.connections(process).default, db: backend() });
  const client = await drill.connect(connections());
  const { queue, admin } = client;
  const stage = (label: string, end = 'commit', options = {}) =>
    transact(end, (given) => queue.push(task(label), { ...given, ...options }));
  const expected = [];
  for (const label of drill.some(4, 8, (index) => `job${index}`)) {
    const end = label === 'job0' ? 'commit' : drill.pick(['commit', 'commit', 'rollback']);
    await stage(label, end, { track: drill.pick([true, undefined]) });
    if (end === 'commit') expected.push(label);
  }
  drill.expect(
    'The demand of the staged jobs',
    (await admin.demand({ queues: ['default'] })).total,
    expected.length,
  );
  drill.expect('The cancellation of a staged job', await admin.cancel(await stage('cancelled')), true);
  const dueAt = Date.now() + 9_000;
  drill.expect(
    'The move of a staged job',
    await admin.reschedule(await stage('moved'), { delaySeconds: 9 }),
    true,
  );
  for (const label of ['keyed', 'duplicate'])
    await stage(label, 'commit', { uniqueKey: 'a', delaySeconds: 9 });

  const direct = await drill.connect({ default: backend() });
  drill.expect('The demand of the connection that holds the outbox', (await direct.admin.demand()).total, 0);
  await sleep(1_500);
  const { level } = (await admin.findings({ queues: ['default'], waitedSeconds: 1 })).find(
    ({ topic }) => topic === 'outbox',
  );
  drill.expect('The finding of an outbox that nobody relays', level, 'problem');

  const type = drill.pick(['refuse', 'lose-request']);
  drill.servers.arm(undefined, [{ type, onlyWrites: true, rate: 1, forMs: 3_000 }]);
  const workers = [await drill.worker({ connections }), await drill.worker({ connections })];
  await sleep(2_500);
  drill.expect('The jobs that have run in the outage', drill.labels, []);
  drill.expect(
    'Whether the outage is logged',
    drill.warnings.some(({ event }) => event === 'outbox.failing'),
    true,
  );
  await drill.expectSoon(
    'The jobs that have run after it',
    () => drill.labels,
    [...expected, 'keyed', 'moved'],
    20_000,
  );
  drill.expect('Whether the moved job has waited', drill.runsOf('moved')[0].at >= dueAt, true);

  drill.servers.arm(undefined, [{ type: 'reject', rate: 1, forMs: 2_000 }]);
  const rejected = await stage('rejected', 'commit', { track: true });
  await drill.expectSoon(
    'The state of a job that its queue rejects',
    async () => (await queue.job(rejected).status()).state,
    'failed',
  );

  await direct.queue.push(task('stray'), { queue: 'kinetis-outbox-default' });
  const failedCount = async () => (await direct.admin.failed.list()).jobs.length;
  await drill.expectSoon('The failed rows of the outbox, with one that is no staged job', failedCount, 2);
  const { ended } = await client.workers.start({ connection: 'db', queues: ['kinetis-outbox-default'] });
  drill.expect('Whether a worker on the outbox fails', (await ended).exitCode > 0, true);
  const withoutSql = { ...connections(), db: memory() };
  await drill.expectError(
    'An outbox without SQL',
    () => drill.connect(withoutSql),
    'QueueConfigurationException',
  );
  for (const worker of workers) await worker.stop();
  await Promise.all([client.close(), direct.close()]);
}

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
