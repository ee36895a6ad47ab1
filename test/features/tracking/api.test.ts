// @module-tag no-server
import type { INestApplicationContext, Provider } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { describe, expect, it, onTestFinished } from 'vitest';
import {
  Handle,
  Job,
  JobDelivery,
  type JobOptions,
  KinetisQueueModule,
  memory,
  provideJobs,
  type QueueModuleOptions,
  sync,
} from '../../../lib/index.js';
import { Queue, QueueConsumer } from '../../../lib/api/index.js';
import { FeatureFixture, memoryServers } from '../../support/feature-fixture.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';

@Job({ track: true })
class Double {
  constructor(readonly n: number) {}

  @Handle()
  async handle(delivery: JobDelivery): Promise<number> {
    await delivery.progress(50);
    return this.n * 2;
  }
}

@Job({ track: { retentionSeconds: 60 }, connection: 'other' })
class Elsewhere {
  handle(): void {}
}

async function boot(options: QueueModuleOptions, providers: Provider[]): Promise<INestApplicationContext> {
  const builder = Test.createTestingModule({ imports: [KinetisQueueModule.forRoot(options)], providers });
  const app = await (await builder.compile()).init();
  onTestFinished(() => app.close());
  return app;
}

async function open(track = true) {
  let now = Date.now();
  const fixture = new FeatureFixture(await memoryServers({ clock: { now: () => now } }), { track });
  const states = (ids: readonly (string | null)[]) =>
    Promise.all(ids.map(async (id) => (await fixture.queue.job(id as string).status())?.state));
  const next = () => fixture.worker().processNext(1);
  return {
    fixture,
    queue: fixture.queue,
    states,
    next,
    advance: (seconds: number) => (now += seconds * 1_000),
  };
}

const job = (label = 'a') => new LabelledJob(label);
const CONFIGURATION = { code: 'QUEUE_CONFIGURATION', message: expect.stringContaining('stateStore') };

describe('an application', () => {
  it('gets the result of a tracked job', async () => {
    const app = await boot(
      { connections: { default: memory({ stateStore: true }) }, worker: {} },
      provideJobs(Double),
    );
    const queue = app.get(Queue);
    expect(await queue.job(await queue.push(new Double(21)), Double).result()).toBe(42);
  });

  it('does not boot with `track` on a job or a connection that has no state store', async () => {
    await expect(boot({ connections: { default: memory() } }, provideJobs(Double))).rejects.toMatchObject(
      CONFIGURATION,
    );
    await expect(boot({ connections: { default: memory({ track: true }) } }, [])).rejects.toMatchObject(
      CONFIGURATION,
    );
  });

  it('rejects a tracked push and job() without a state store, and stores nothing', async () => {
    const queue = (await boot({ connections: { default: memory() } }, [])).get(Queue);
    await expect(queue.push(job(), { track: true })).rejects.toMatchObject(CONFIGURATION);
    expect(() => queue.job('0'.repeat(32))).toThrow(expect.objectContaining(CONFIGURATION));
    expect(await queue.size()).toBe(0);
  });

  it('runs a tracked job on sync(), but has no status for it', async () => {
    const queue = (await boot({ connections: { default: sync() } }, provideJobs(Double))).get(Queue);
    const id = await queue.push(new Double(1));
    expect(() => queue.job(id)).toThrow(expect.objectContaining(CONFIGURATION));
  });

  it("finds a job on its class's connection, and rejects its waiters at shutdown", async () => {
    const connections = { default: memory(), other: memory({ stateStore: true }) };
    const app = await boot({ connections }, provideJobs(Elsewhere));
    const queue = app.get(Queue);
    const result = queue.job(await queue.push(new Elsewhere()), Elsewhere).result();
    await Promise.all([
      expect(result).rejects.toMatchObject({ code: 'QUEUE_CONNECTION_FAILED' }),
      app.close(),
    ]);
  });
});

describe('the option track', () => {
  it('of a push goes before that of the job, which goes before that of the connection', async () => {
    const [on, off] = [await open(true), await open(false)];
    expect(await on.states(await on.queue.pushMany([job(), { job: job(), track: false }]))).toEqual([
      'waiting',
      undefined,
    ]);
    const entries = [job(), new Double(1), { job: new Double(1), track: false }, { job: job(), track: {} }];
    expect(await off.states(await off.queue.pushMany(entries))).toEqual([
      undefined,
      'waiting',
      undefined,
      'waiting',
    ]);
  });

  it.for(['yes', null, { retentionSeconds: 0 }, { retention: 5 }])('rejects %j', async (track) => {
    const { queue } = await open();
    await expect(queue.push(job(), { track } as never)).rejects.toMatchObject({
      code: 'INVALID_QUEUE_ARGUMENT',
    });
    expect(() => Job({ track } as JobOptions)(class Bad extends LabelledJob {})).toThrow(
      expect.objectContaining({ code: 'JOB_DECLARATION' }),
    );
  });

  it('applies to each step of a chain, and marks the whole chain for newer workers', async () => {
    const { fixture, queue, states, next } = await open(false);
    const ids = await queue.chain([job(), { job: job(), track: true }]);
    const [stored] = (await fixture.admin.browse.list({ queue: 'default' })).jobs;
    expect(JSON.parse(stored?.body as string).requires).toEqual(['track']);
    expect(await states(ids)).toEqual([undefined, 'waiting']);
    await next();
    await next();
    expect(await states(ids)).toEqual([undefined, 'succeeded']);
  });

  it('leaves no record for a duplicate', async () => {
    const servers = await memoryServers();
    const ids: string[] = [];
    const { queue } = new FeatureFixture(servers, {
      track: true,
      intercept(name, call, [jobs]) {
        if (name === 'store') ids.push(...(jobs as { id: string }[]).map(({ id }) => id));
        return call();
      },
    });
    for (const each of [job(), job()]) await queue.push(each, { uniqueKey: 'k' });
    expect(await Promise.all(ids.map((id) => queue.job(id).status()))).toMatchObject([
      { state: 'waiting' },
      null,
    ]);
  });
});

describe('a handle', () => {
  it.for(['f'.repeat(32), '', '\0'.repeat(300)])('treats the id %j as unknown', async (id) => {
    const handle = (await open()).queue.job(id);
    expect([await handle.status(), await handle.cancel()]).toEqual([null, false]);
    await expect(handle.result()).rejects.toMatchObject({ code: 'UNKNOWN_JOB' });
    await expect(handle.watch().next()).rejects.toMatchObject({ code: 'UNKNOWN_JOB' });
  });

  it('rejects invalid arguments', async () => {
    const { queue } = await open();
    const invalid = expect.objectContaining({ code: 'INVALID_QUEUE_ARGUMENT' });
    expect(() => queue.job(null as never)).toThrow(invalid);
    expect(() => queue.job('a', Date as never)).toThrow(invalid);
    await expect(queue.job('a').result({ timeoutSeconds: -1 })).rejects.toEqual(invalid);
    await expect(queue.job('a').result({ timeout: 5 } as never)).rejects.toEqual(invalid);
  });

  it('stops waiting when its signal aborts, and leaves the job alone', async () => {
    const { queue, states } = await open();
    const handle = queue.job(await queue.push(job()));
    const controller = new AbortController();
    const { signal } = controller;
    const watch = handle.watch({ signal });
    await watch.next();
    const waits = Promise.allSettled([handle.result({ signal }), watch.next()]);
    controller.abort('gone');
    expect(await waits).toMatchObject([{ reason: 'gone' }, { value: { done: true } }]);
    expect(await states([handle.id])).toEqual(['waiting']);
  });

  it('frees the unique key of a job that it cancels', async () => {
    const { queue } = await open();
    await queue.job((await queue.push(job(), { uniqueKey: 'k' })) as string).cancel();
    expect(await queue.push(job(), { uniqueKey: 'k' })).not.toBeNull();
  });

  it('forgets the record of a job that never finishes, but not a status that is its message', async () => {
    const { queue, states, advance } = await open();
    const ids = [await queue.push(job(), { uniqueKey: 'k' }), await queue.push(job())];
    advance(31 * 24 * 3_600);
    expect(await states(ids)).toEqual([undefined, 'waiting']);
  });
});

describe('an operator', () => {
  async function withFailedChain() {
    const opened = await open();
    const ids = await opened.queue.chain([job(), job()]);
    opened.fixture.handler = () => Promise.reject(new Error('No.'));
    await opened.next();
    return { ...opened, ids, failed: opened.fixture.admin.failed };
  }

  it('who retries all failed jobs makes them wait, even after their retention, unless they are duplicates', async () => {
    const { queue, failed, ids, states, next, advance } = await withFailedChain();
    advance(2 * 24 * 3_600);
    const blocked = await queue.push(job(), { uniqueKey: 'k' });
    await next();
    await queue.push(job(), { uniqueKey: 'k' });
    expect(await failed.retryAll()).toEqual({ retried: 1, duplicates: 1 });
    expect(await states([...ids, blocked])).toEqual(['waiting', 'waiting', 'failed']);
  });

  it('who flushes the failed jobs cancels the rest of their chains', async () => {
    const { failed, ids, states } = await withFailedChain();
    expect(await failed.flush()).toBe(1);
    expect(await states(ids)).toEqual(['failed', 'cancelled']);
  });

  it('who removes a plain job cancels the tracked rest of its chain', async () => {
    const { fixture, queue, states } = await open();
    const ids = await queue.chain([{ job: job(), track: false }, job()]);
    expect(await fixture.admin.browse.remove('default', ids[0] as string)).toBe(true);
    expect(await states(ids)).toEqual([undefined, 'cancelled']);
  });

  it('cannot remove a running job', async () => {
    const { fixture, queue, next } = await open();
    const id = await queue.push(job());
    fixture.handler = () => fixture.admin.browse.remove('default', id);
    await next();
    expect(await queue.job(id).result()).toBe(false);
  });

  it('who settles jobs with QueueConsumer finishes them', async () => {
    const { queue, states } = await open();
    const ids = await queue.pushMany([job(), job()]);
    const consumer = new QueueConsumer(queue);
    await consumer.ack((await consumer.pop(1, ['default']))!);
    await consumer.fail((await consumer.pop(1, ['default']))!, new Error('s3cret'));
    expect(await states(ids)).toEqual(['succeeded', 'failed']);
    expect((await queue.job(ids[1] as string).status())?.error?.message).toBe('[redacted]');
  });

  it('pages through the history, newest first', async () => {
    const { fixture, queue, next } = await open();
    const ids = [];
    for (let n = 0; n < 3; n += 1) {
      ids.unshift(await queue.push(job()));
      await next();
      for (const finishedAt = Date.now(); Date.now() === finishedAt;);
    }
    const first = await fixture.admin.history.list({ queue: 'default', limit: 2 });
    const second = await fixture.admin.history.list({ queue: 'default', cursor: first.cursor as string });
    expect([...first.jobs, ...second.jobs].map(({ id }) => id)).toEqual(ids);
    expect(second.cursor).toBeNull();
  });
});

it('a chain continues if a worker reserves its untracked first job during remove()', async () => {
  const servers = await memoryServers();
  const consumer = new QueueConsumer(new FeatureFixture(servers).queue);
  const { queue, admin } = new FeatureFixture(servers, {
    intercept: (name, call) => (name === 'removeJob' ? consumer.pop(1, ['default']).then(call) : call()),
  });
  const [first = '', second = ''] = await queue.chain([
    new LabelledJob('a'),
    { job: new LabelledJob('b'), track: true },
  ]);
  expect(await admin.browse.remove('default', first)).toBe(false);
  expect(await queue.job(second).status()).toMatchObject({ state: 'waiting' });
});
