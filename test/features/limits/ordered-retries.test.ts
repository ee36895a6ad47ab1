import { setImmediate } from 'node:timers/promises';
import { describe, expect, it, onTestFinished } from 'vitest';
import { memory } from '../../../lib/index.js';
import { sql } from '../../../lib/sql.js';
import { testBackendContext } from '../../../lib/testing.js';
import { BoardFixture } from '../../bull-board/support/board-fixture.js';
import { sqliteStore } from '../../cli/support/sqlite-store.js';
import { commandLine } from '../../cli/support/command-line.js';
import { describeOnEachStore } from '../../cli/support/stores.js';
import { Pay, startDashboard } from '../../dashboard/support.js';
import { eventually, waitFor } from '../../support/eventually.js';
import { FeatureFixture, type Interceptor } from '../../support/feature-fixture.js';
import { failAll, ORDERED, orderedPlace, WITH_GROUPS } from '../../support/ordered-groups.js';
import { LabelledJob, WorkerFixture } from '../../support/worker/worker-fixture.js';

const labels = (count: number) => Array.from({ length: count }, (_, n) => `job ${n}`);

/** Of two concurrent retries, the later one reaches the backend first. */
function overtaking(): Interceptor {
  let inFlight = 0;
  return async (name, call) => {
    if (name !== 'retryFailed') return call();
    for (let turns = Math.max(0, 5 - (inFlight += 1)); turns > 0; turns -= 1) await setImmediate();
    return call().finally(() => (inFlight -= 1));
  };
}

async function open(name: (typeof WITH_GROUPS)[number]) {
  const backend = await (await orderedPlace(name))();
  const options = { limits: { default: ORDERED }, intercept: overtaking() };
  const fixture = new FeatureFixture({ jobs: backend, state: backend }, options);
  onTestFinished(() => fixture.stop());
  return { fixture, backend };
}

describe.each(WITH_GROUPS)('the failed jobs of an ordered group on %s', (name) => {
  it.each(['retryAll', 'retryMatching'] as const)('keep their order through %s()', async (method) => {
    const { fixture, backend } = await open(name);
    // A bulk retry takes 100 jobs at a time.
    const entries = labels(name === 'memory' ? 230 : 12).map((label, n) => ({
      job: new LabelledJob(label),
      ...(n % 3 === 0 && { uniqueKey: label }),
    }));
    const ids = await fixture.queue.pushMany(entries, { group: 'a' });
    expect(await failAll(backend)).toEqual(ids);
    // The key of the first job is in use, so the jobs are retried one by one.
    const rival = await fixture.push('job 0', { group: 'a', uniqueKey: 'job 0' });
    await fixture.admin.failed[method]({ queue: 'default' });
    const later = await fixture.push('later', { group: 'a' });
    expect(await failAll(backend)).toEqual([rival, ...ids.slice(1), later]);
  });
});

describe.each(WITH_GROUPS)('the members of a batch in an ordered group on %s', (name) => {
  it('keep their order when they are retried after retention has deleted their failed jobs', async () => {
    const { fixture } = await open(name);
    fixture.handler = async (_, { label }) => {
      if (label === 'job 2') await fixture.admin.pauseGroup('default', 'a');
      throw new Error('down');
    };
    const jobs = labels(3).map((label) => ({ job: new LabelledJob(label), group: 'a', maxAttempts: 1 }));
    const batch = await fixture.queue.batch(jobs);
    fixture.start();
    await waitFor('the batch', async () => (await batch.status())?.failed === 3);
    await waitFor('the failures', async () => (await fixture.queue.counts('default')).failed === 3);
    await fixture.connection.backend.flushFailed();
    fixture.handler = () => undefined;
    await batch.retry();
    await fixture.admin.resumeGroup('default', 'a');
    await eventually('the retries', () => fixture.begun.length === 6);
    expect(fixture.begun.slice(3)).toEqual(labels(3));
  });
});

describe('the failed jobs of an ordered group keep their order', { tags: ['no-server'] }, () => {
  it('when their batch is retried', async () => {
    const { fixture } = await open('memory');
    fixture.handler = () => Promise.reject(new Error('down'));
    const jobs = labels(5).map((label) => ({ job: new LabelledJob(label), group: 'a', maxAttempts: 1 }));
    const batch = await fixture.queue.batch(jobs);
    fixture.start();
    await waitFor('the failures', async () => (await batch.status())?.failed === 5);
    fixture.handler = () => undefined;
    await batch.retry();
    await eventually('the retries', () => fixture.begun.length === 10);
    expect(fixture.begun.slice(5)).toEqual(labels(5));
  });

  it('when they are selected in the dashboard', async () => {
    const ordered = memory({ limits: { default: ORDERED } });
    const { queue, post } = await startDashboard(undefined, { connections: { default: ordered } });
    const jobs = labels(5).map((label) => new Pay(label, 'card'));
    const ids = await queue.pushMany(jobs, { queue: 'default', group: 'a' });
    await failAll(queue.connection.backend);
    const selected = Object.fromEntries(ids.toReversed().map((id) => [`job:${id}`, 'default']));
    await post({ do: 'retry-jobs', ...selected });
    expect(await failAll(queue.connection.backend)).toEqual(ids);
  });

  it('when Bull Board retries all of them', async () => {
    const backend = await (await orderedPlace('memory'))();
    const ids = await new WorkerFixture(backend).queue.pushMany(
      labels(130).map((label) => new LabelledJob(label)),
      { group: 'a' },
    );
    await failAll(backend);
    const board = await BoardFixture.open({ default: async () => backend }, [], {
      queues: { default: ['default'] },
    });
    expect((await board.put('/queues/default/retry/failed')).status).toBe(200);
    expect(await failAll(backend)).toEqual(ids);
  });
});

describeOnEachStore('the CLI on %s', (_, openStore) => {
  const pushed = async (store: Awaited<ReturnType<typeof openStore>>, count: number) => {
    const { queue } = new WorkerFixture(store.backend);
    return queue.pushMany(
      labels(count).map((label) => new LabelledJob(label)),
      { group: 'a' },
    );
  };

  it('retries a list of ids in the order of their failures', async () => {
    const store = await openStore();
    const ids = await pushed(store, 4);
    await failAll(store.backend);
    const { code } = await commandLine(['failed', 'retry', `--id=${ids.toReversed().join()}`], store);
    expect(code).toBe(0);
    expect(await failAll(store.backend)).toEqual(ids);
  });

  it('moves the jobs of a paused group in their order, also those that were retried', async () => {
    const [source, target] = [await openStore(), await openStore('target')];
    const retried = await pushed(source, 3);
    await failAll(source.backend);
    const waiting = await pushed(source, 3);
    const env = { ...source.env, ...target.env, QUEUE_CONNECTIONS: 'default,target' };
    await commandLine(['pause', '--queue=default', '--group=a'], source);
    await commandLine(['failed', 'retry', '--all'], source);
    await commandLine(['move', '--from=default', '--to=target', '--queue=default'], { env });
    expect(await failAll(target.backend)).toEqual([...waiting, ...retried]);
  });
});

it(
  'moves a job that waits for its next attempt ahead of its ordered group',
  { tags: ['no-server'] },
  async () => {
    const [source, target] = [await sqliteStore(), await sqliteStore('target')];
    const connection = { driver: 'sqlite', file: source.env['DB_DATABASE'] } as const;
    const backend = await sql({ connection, limits: { default: ORDERED } })(testBackendContext());
    onTestFinished(() => backend.close());
    const jobs = labels(3).map((label) => new LabelledJob(label));
    const ids = await new WorkerFixture(backend).queue.pushMany(jobs, { group: 'a' });
    const [{ receipt }] = await backend.reserve(['default'], 1);
    await backend.settle([{ operation: 'release', receipt, changes: { attempts: 1 }, delaySeconds: 3_600 }]);
    const env = { ...source.env, ...target.env, QUEUE_CONNECTIONS: 'default,target' };
    await commandLine(['move', '--from=default', '--to=target', '--queue=default'], { env });
    expect(await failAll(target.backend)).toEqual(ids);
  },
);
