// The commands on tracked jobs that have no record (ADR 0094).
import { describe, expect, test, type TestContext } from 'vitest';
import { Tracker } from '../../lib/features/tracking/index.js';
import { Keyring } from '../../lib/encryption/index.js';
import { KEY, keyed, NEW_KEY, SECRET } from '../encryption/support.js';
import { LazyQueue, PlainJob } from '../support/lazy-jobs.js';
import { LabelledJob, WorkerFixture } from '../support/worker/worker-fixture.js';
import { commandLine } from './support/command-line.js';
import { sqliteStore } from './support/sqlite-store.js';
import { STORES } from './support/stores.js';

const DAY_SECONDS = 86_400;

describe.each(STORES)('lazy jobs on %s', (store, openStore) => {
  /** The target keeps its state on the source. */
  async function twoConnections(context: TestContext) {
    const [source, target] = [await openStore(), await sqliteStore('target')];
    const queue = new LazyQueue(source.backend, context);
    const stores = { QUEUE_STATE_STORE: 'true', QUEUE_TARGET_STATE_STORE: 'default' };
    const env = { QUEUE_CONNECTIONS: 'default,target', ...stores, ...source.env, ...target.env };
    const move = async (from: string, to: string) =>
      expect(await commandLine(['move', `--from=${from}`, `--to=${to}`], { env })).toMatchObject({ code: 0 });
    return { queue, target: target.backend, move };
  }

  test('keep their statuses in a move, and on their way back', async (context) => {
    const { queue, target, move } = await twoConnections(context);
    const [ready, delayed] = [await queue.push('ready'), await queue.push('delayed', { delaySeconds: 60 })];
    const [cancelled, cancelledLater] = [await queue.push('cancelled'), await queue.push('cancelled later')];
    const jobs = [ready, delayed, cancelled, cancelledLater];
    // This leaves the message in its queue.
    queue.producer.intercept = async (name, call) => (name === 'findJob' ? null : call());
    await cancelled.cancel();
    queue.producer.intercept = (_name, call) => call();
    const before = await Promise.all(jobs.map((job) => job.status()));
    await move('default', 'target');
    expect(await target.count(queue.name)).toMatchObject({ ready: 3, delayed: 1 });
    expect(await Promise.all(jobs.map((job) => job.status()))).toEqual(before);
    expect(await cancelledLater.cancel()).toBe(true);
    await move('target', 'default');
    await queue.admin.browse.promote(queue.name, delayed.id);
    const { begun } = queue.start();
    await queue.drained();
    expect(begun.sort()).toEqual(['delayed', 'ready']);
    const after = await Promise.all(jobs.map(async (job) => (await job.status())?.state));
    expect(after).toEqual(['succeeded', 'succeeded', 'cancelled', 'cancelled']);
    expect(await queue.homesOf(jobs.map(({ id }) => id))).toEqual(Array(4).fill('record'));
  });

  // The rest does not differ between the SQL databases.
  if (store === 'postgres' || store === 'mariadb') return;

  test('record their success where they were pushed, also after a long delay', async (context) => {
    const { queue, target, move } = await twoConnections(context);
    const [ready, late] = [await queue.push(), await queue.push('late', { delaySeconds: 90 * DAY_SECONDS })];
    await move('default', 'target');
    // A record is kept for 30 days beyond this delay.
    const { value } = await queue.producer.connection.feature(Tracker).records.read(late.id);
    expect(value?.delaySeconds).toBeGreaterThan(89 * DAY_SECONDS);
    const worker = new WorkerFixture(Object.assign(target, { featureOptions: { stateStore: 'source' } }), [
      PlainJob,
    ]);
    worker.connection.useStateStore(queue.producer.connection);
    worker.handler = () => 'done';
    await worker.worker({ queues: [queue.name], maxJobs: 1 }).run();
    expect(await ready.status()).toMatchObject({ state: 'succeeded', result: 'done' });
  });

  test('are shown and cancelled if only the code sets the state store', async (context) => {
    const { backend, env } = await openStore();
    const queue = new LazyQueue(backend, context);
    const cli = (...argv: string[]) => commandLine(['job', ...argv], { env });
    const [done, waiting] = [await queue.push(), await queue.push()];
    const { finish } = await queue.begin();
    expect((await cli('show', `--id=${done.id}`)).out).toContain('test-worker');
    expect(await cli('cancel', `--id=${waiting.id}`)).toMatchObject({ code: 0 });
    expect(await waiting.status()).toMatchObject({ state: 'cancelled' });
    await queue.admin.history.clear({ queue: queue.name });
    await finish('the result');
    expect((await cli('show', `--id=${done.id}`)).out).toContain('the result');
    // The CLI looks for a history only in the queues that have jobs.
    await queue.push();
    expect(
      await commandLine(['history', 'clear', `--queue=${queue.name}`, '--force'], { env }),
    ).toMatchObject({ code: 0 });
    expect(await done.status()).toBeNull();
  });

  test('count for the key that encrypts their outcomes', async (context) => {
    const { backend, env } = await openStore();
    const queue = new LazyQueue(backend, context, keyed(KEY));
    const job = await queue.push(new LabelledJob('a', SECRET), { track: true });
    await queue.runNext(() => SECRET);
    expect(await queue.homeOf(job.id)).toBe('outcome');
    const keys = { QUEUE_STATE_STORE: 'true', QUEUE_ENCRYPTION_KEYS: `${NEW_KEY},${KEY}` };
    const { out } = await commandLine(['doctor', '--json', '--observe=0.01'], { env: { ...env, ...keys } });
    const [keyId] = new Keyring([KEY]).ids;
    expect(JSON.parse(out).findings).toContainEqual(expect.objectContaining({ keyId, count: 1 }));
  });
});
