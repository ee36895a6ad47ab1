import { defineJob, memory } from '../../../lib/index.js';
import { listHistory } from '../audit.js';
import { sleep } from '../clock.js';
import { type Drill, Task } from './drill.js';
import { openDatabase } from './sqlite.js';

const task = (label: string, ms?: number) => new Task({ label, ms });
const Payment = defineJob('payment');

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
