// Two tenants that have a marker in every place in which a job can be stored, and dumps in which to search for those markers.
import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import Database from 'better-sqlite3';
import { onTestFinished } from 'vitest';
import {
  connectQueue,
  defineJob,
  FailJobException,
  type JobFilter,
  memory,
  type QueueClient,
} from '../../lib/index.js';
import { redis } from '../../lib/redis.js';
import { migrateSqlQueue, sql } from '../../lib/sql.js';
import { testBackendContext } from '../../lib/testing.js';
import { deferred, waitFor } from './eventually.js';
import { intercepted, type Interceptor } from './feature-fixture.js';
import { LogLines } from './log-lines.js';
import { deleteKeys, keysOf, plainClient, redisTestUrl } from './redis/servers.js';
import { connectionTo, driverNamed, newDatabase } from './sql/servers.js';
import { temporaryFolder } from './sql/sqlite-queue.js';

const READS = {
  string: ['get'],
  hash: ['hgetall'],
  set: ['smembers'],
  list: ['lrange', 0, -1],
  zset: ['zrange', 0, -1],
};

const MYSQL_TABLES =
  'select table_name as name from information_schema.tables where table_schema = database()';

async function sqlStore(connection, query, tablesQuery) {
  await migrateSqlQueue(connection, { inbox: connection.driver === 'sqlite' });
  return {
    file: connection.file,
    query,
    backend: (options) => sql({ connection, ...options }),
    async dump() {
      const lines = [];
      for (const { name } of await query(tablesQuery))
        for (const row of await query(`select * from ${name}`))
          lines.push(`${name} ${Object.values(row).join(' ')}`);
      return lines;
    },
  };
}

async function onSqlServer(name, tablesQuery) {
  const driver = driverNamed(name);
  const dbName = await newDatabase(driver);
  const orm = await driver.open({ dbName });
  onTestFinished(() => orm.close(true));
  return sqlStore(connectionTo(driver, dbName), (text) => orm.em.getConnection().execute(text), tablesQuery);
}

/** Each opens an empty store. A dump has one line for each row, key or entry. */
export const STORES = {
  async memory(options = {}) {
    const backend = await memory(options)(testBackendContext());
    return {
      backend:
        (features = {}) =>
        () =>
          intercepted(backend, { close: async () => undefined, featureOptions: features }),
      async dump() {
        const all = { limit: 1e6 };
        const scans = await backend.stateStore().scans();
        const { records: oldest } = await backend.outcomes.oldest();
        const outcomes = oldest.map(({ queue }) => backend.outcomes.list(queue, all));
        const pages = await Promise.all([...scans.map((scan) => scan(all)), ...outcomes]);
        const jobs = [
          ...(await Array.fromAsync(backend.scanJobs(null).pages())).flat(),
          ...(await backend.listFailed(all)).jobs,
        ];
        return [...pages.flatMap(({ records }) => records), ...jobs].map((each) => JSON.stringify(each));
      },
    };
  },
  sqlite() {
    const folder = temporaryFolder();
    const file = join(folder.path, 'queue.sqlite');
    onTestFinished(() => folder.remove());
    const query = async (text) => {
      const database = new Database(file);
      try {
        const statement = database.prepare(text);
        return statement.reader ? statement.all() : statement.run();
      } finally {
        database.close();
      }
    };
    return sqlStore({ driver: 'sqlite', file }, query, "select name from sqlite_master where type = 'table'");
  },
  postgres: () =>
    onSqlServer(
      'postgresql',
      "select schemaname || '.' || tablename as name from pg_tables where tablename like 'kinetis%'",
    ),
  mariadb: () => onSqlServer('mariadb', MYSQL_TABLES),
  mysql: () => onSqlServer('mysql', MYSQL_TABLES),
  async redis() {
    const [prefix, client] = [`kinetis_test_${randomBytes(6).toString('hex')}`, plainClient()];
    onTestFinished(() => deleteKeys(client, prefix).finally(() => client.disconnect()));
    return {
      backend: (options) => redis({ url: redisTestUrl().href, prefix, ...options }),
      async dump() {
        const lines = [];
        for (const key of await keysOf(client, prefix)) {
          const [command, ...args] = READS[await client.type(key)] ?? READS.string;
          for (const value of [await client.call(command, key, ...args)].flat())
            lines.push(`${key} ${JSON.stringify(value)}`);
        }
        return lines;
      },
    };
  },
};

/** What a job does with the marker in its `text`. Nobody works on the queue `idle`. */
export interface Order {
  text: string;
  act?: 'fail' | 'retry' | 'block';
  n?: number;
}

export const Task = defineJob<Order>('task', { queue: 'work', maxAttempts: 1 });
export const Secret = defineJob<Order>('secret', { queue: 'work', maxAttempts: 1, sensitive: ['text'] });
/** Runs a step and a child, and then does what `next` says. */
export const Saga = defineJob<{
  text: string;
  next: 'end' | 'wait' | 'fail';
  undo?: 'works' | 'fails';
  child?: Order;
}>('saga', { queue: 'work', steps: true, maxAttempts: 1 });

/** Stands for one process. With `intercept`, that sees every call of the backend and of its state store. */
export async function openProcess(store, features = {}, intercept?: Interceptor) {
  const connections =
    typeof features === 'function'
      ? features()
      : { default: store.backend({ stateStore: true, ...features }) };
  const watched = async (context) => {
    const backend = await connections.default(context);
    const stateStore = () => intercepted(backend.stateStore(), {}, withScans(intercept), 'state.');
    return intercepted(backend, { stateStore, scanJobs: backend.scanJobs.bind(backend) }, intercept);
  };
  const log = new LogLines();
  const client = await connectQueue(intercept ? { ...connections, default: watched } : connections, {
    logger: log,
  });
  const gate = deferred();
  const [runs, undos] = [[], []];
  const work = async ({ data: { text, act } }) => {
    runs.push(text);
    if (act === 'block') await gate.promise;
    if (act === 'fail') throw new FailJobException(`${text} was declined`);
    if (act === 'retry') throw new Error(`${text} has timed out`);
    return `${text} is done`;
  };
  client.handle(Task, async (job, delivery) => {
    if (delivery.metadata.logs) await delivery.progress((delivery.log(job.data.text), job.data.text));
    if (delivery.metadata.logs) await delivery.write(job.data.text);
    return work(job);
  });
  client.handle(Secret, work);
  client.handle(Saga, async ({ data: { text, next, undo, child } }, delivery) => {
    const { steps } = delivery;
    const undoStep = (value) => {
      if (undo === 'fails') throw new FailJobException(`${text} cannot be undone`);
      undos.push(value);
    };
    await steps.run(
      'first',
      async (step) => (await step.checkpoint(text), await delivery.write(text), text),
      undo ? { undo: undoStep } : {},
    );
    if (child) await steps.job('child', new Task(child));
    if (next === 'wait') await steps.waitFor('approval');
    if (next === 'fail') throw new FailJobException(`${text} has failed`);
    return text;
  });
  onTestFinished(() => {
    gate.resolve();
    // The calls of a killed process never end.
    return intercept ? void client.close() : client.close();
  });
  const { queue, admin } = client;
  const stateOf = async (id) => (await admin.explain(id)).job?.state;
  return {
    client,
    queue,
    admin,
    get schedules() {
      return client.schedules;
    },
    log,
    gate,
    runs,
    undos,
    start: (options = {}) => client.workers.start({ queues: ['work'], concurrency: 10, ...options }),
    reaches: (id, state) => waitFor(`the state ${state}`, async () => (await stateOf(id)) === state),
    failure: (id) => waitFor('the failure', async () => (await admin.failed.find(id)) ?? false),
    parks: (id) =>
      waitFor('the wait', async () =>
        (await admin.steps.waiting({ queue: 'work' })).jobs.some(
          (job) => job.id === id && job.waitingFor.some(({ name }) => name === 'approval'),
        ),
      ),
  };
}

/** `scans()` only returns functions. */
const withScans =
  (intercept): Interceptor =>
  (name, call, args) =>
    name === 'state.scans' ? call() : intercept(name, call, args);

export type Process = Awaited<ReturnType<typeof openProcess>>;

/** The markers of `plantEverywhere()` that a store keeps. */
export const PLACES = `
  batch callback cancelled chain debounced delayed delayed-tracked dependency early-signal failed
  failed-chain failed-member failed-parent failed-parent-child failed-steps failed-steps-child
  failed-tracked failure-callback finished-callback finished-steps finished-steps-child held large last link
  link-of-failed member nightly only-root parked parked-child ready ready-grouped ready-keyed ready-tracked
  retrying root schedule signal succeeded succeeded-with-log tracked-link tracked-member unstarted-steps
  waiting-dependency
`
  .trim()
  .split(/\s+/);

/** Needs a running worker. Each marker says where it was planted. */
export async function plantEverywhere(process: Process, tenant: string): Promise<void> {
  const { queue, schedules, failure, parks, reaches } = process;
  const metadata = { tenant };
  const task = (place, act?) => new Task({ text: `${tenant}:${place}`, ...(act && { act }) });
  const saga = (place, next, child?) =>
    new Saga({
      text: `${tenant}:${place}`,
      next,
      ...(child && { child: task(`${place}-child`, child.act).data }),
    });
  const entry = (job, more = {}) => ({ job, metadata, ...more });
  const push = (job, more = {}) => queue.push(job, { metadata, ...more });
  const idle = { queue: 'idle' };
  const track = { args: true };
  const logs = { metadata: { tenant, logs: 'yes' }, track };
  const ended = (batch) => batch.wait();
  await Promise.all([
    push(task('ready'), idle),
    push(task('ready-tracked'), { ...idle, track }),
    push(task('ready-grouped'), { ...idle, group: 'shared' }),
    push(task('ready-keyed'), { ...idle, uniqueKey: `${tenant}-key` }),
    push(task(`large ${'x'.repeat(5_000)}`), idle),
    push(task('delayed'), { delaySeconds: 3_600 }),
    push(task('delayed-tracked'), { delaySeconds: 3_600, track }),
    push(task('debounced'), { debounce: { key: `${tenant}-debounce`, seconds: 3_600 } }),
    push(task('succeeded'), { track }).then((id) => queue.job(id).result()),
    push(task('succeeded-with-log'), logs).then((id) => queue.job(id).result()),
    push(task('failed', 'fail')).then(failure),
    push(task('failed-tracked', 'fail'), logs).then(failure),
    push(task('forgotten', 'fail'), logs).then(
      async (id) => (await failure(id), process.admin.failed.forget(id)),
    ),
    push(task('cancelled'), { ...idle, track }).then((id) => queue.job(id).cancel()),
    push(task('retrying', 'retry'), { track, maxAttempts: 2, backoff: 3_600 }).then((id) =>
      waitFor('the retry', async () => Boolean((await queue.job(id).status()).error)),
    ),
    push(saga('parked', 'wait', {})).then(async (id) => {
      await parks(id);
      await queue.job(id).signal('unread', `${tenant}:signal`);
    }),
    push(saga('finished-steps', 'end', {})).then((id) => queue.job(id).result()),
    push(saga('failed-steps', 'fail', {})).then(failure),
    push(saga('failed-parent', 'end', { act: 'fail' })).then(failure),
    push(saga('unstarted-steps', 'end'), idle).then((id) =>
      queue.job(id).signal('early', `${tenant}:early-signal`),
    ),
    queue.chain([entry(task('chain'), idle), { job: task('link') }, { job: task('tracked-link'), track }]),
    queue
      .chain([entry(task('failed-chain', 'fail')), { job: task('link-of-failed'), track }])
      .then(([id]) => failure(id)),
    queue.batch([entry(task('member'), idle), entry(task('tracked-member'), { ...idle, track })], {
      name: `${tenant}:batch`,
      onFinish: entry(task('callback')),
      onFailure: entry(task('failure-callback')),
    }),
    queue.batch([task('failed-member', 'fail'), task('finished-member')], { metadata }).then(ended),
    queue.flow({ root: task('only-root') }, { metadata }).then(ended),
    queue
      .flow(
        { root: task('root'), last: { job: task('last'), after: ['root'] } },
        { metadata, onSuccess: entry(task('finished-callback')) },
      )
      .then(ended),
    queue
      .flow(
        {
          done: { job: task('dependency'), track },
          waiting: { job: task('waiting-dependency'), ...idle },
          held: { job: task('held'), after: ['done', 'waiting'], runAnyway: true },
        },
        { metadata },
      )
      .then((flow) => reaches(flow.ids.done, 'succeeded')),
    schedules.upsert(`${tenant}:nightly`, { cron: '0 3 1 1 *', job: task('schedule'), metadata }),
  ]);
  await waitFor('the callback', () => process.runs.includes(`${tenant}:finished-callback`));
}

export const linesWith = async (store, marker: string): Promise<string[]> =>
  (await store.dump()).filter((line) => line.includes(marker));

/** The places whose markers a dump has. */
export async function placesOf(store, tenant: string): Promise<string[]> {
  const markers = (await store.dump()).join('\n').match(new RegExp(`${tenant}:[a-z-]+`, 'g'));
  return [...new Set(markers)].sort();
}

/** Does what the guide says. Returns the sum of the counts. */
export async function eraseAll({ admin }: Pick<QueueClient, 'admin'>, filter: JobFilter): Promise<number> {
  let [sum, left] = [0, []];
  await waitFor('the end of the erasure', async () => {
    const { erased, remaining } = await admin.erase(filter);
    [sum, left] = [sum + erased, remaining];
    return remaining.length === 0;
  }).catch((error) => Promise.reject(new Error(`${error.message} Remaining: ${JSON.stringify(left)}`)));
  return sum;
}
