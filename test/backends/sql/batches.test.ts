// @module-tag no-server
import { setImmediate as nextIteration } from 'node:timers/promises';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { AcquireFailed } from '../../../lib/backends/sql/executor/sql-executor.js';
import { Blocked, StatementFailed } from '../../../lib/backends/sql/server-errors.js';
import { SqlBatcher } from '../../../lib/backends/sql/sql-batcher.js';
import { migrated, newJob } from '../../support/sql/files.js';

const INVALID = new StatementFailed('invalid', new RangeError('invalid'));

/** Records each batch of requests such as "ack 1", where the number is the key. `errorOf` makes a batch fail. */
function recording(errorOf: (requests: string[]) => Error | undefined = () => undefined) {
  const batches: string[][] = [];
  const batcher = new SqlBatcher<string, string>({
    maxCount: 3,
    acquireTimeoutMs: 60_000,
    keyOf: (request) => request.slice(-1),
    canBeTaken: (request) => request.startsWith('ack'),
    longestLockWaitMs: () => 60_000,
    async run(requests) {
      batches.push(requests);
      const error = errorOf(requests);
      if (error !== undefined) throw error;
      return requests.map((request) => `done ${request}`);
    },
  });
  onTestFinished(() => batcher.close());
  return { batcher, batches };
}

describe('the requests of a batch', () => {
  it('are tried one by one if one of them may have caused its error', async () => {
    const { batcher, batches } = recording((requests) => (requests.includes('2') ? INVALID : undefined));
    const settled = await Promise.allSettled(['1', '2', '3'].map((request) => batcher.add(request)));
    expect(settled.map(({ status }) => status)).toEqual(['fulfilled', 'rejected', 'fulfilled']);
    expect(batches).toEqual([['1', '2', '3'], ['1'], ['2'], ['3']]);
  });

  it('are tried again if it got no connection and they have time left', async () => {
    const errors = [new AcquireFailed('timeout', 'none')];
    const { batcher, batches } = recording(() => errors.pop());
    expect(await batcher.add('1')).toBe('done 1');
    expect(batches).toEqual([['1'], ['1']]);
  });

  it('pass a blocked request, unless they have its key', async () => {
    let isLocked = true;
    const { batcher, batches } = recording((requests) =>
      isLocked && requests.includes('extend 1') ? new Blocked(new Error('locked')) : undefined,
    );
    const blocked = batcher.add('extend 1');
    expect(await batcher.add('ack 2')).toBe('done ack 2');
    const behind = batcher.add('ack 1');
    expect(batcher.take()).toEqual([]);
    expect(await batcher.add('ack 3')).toBe('done ack 3');
    isLocked = false;
    await Promise.all([blocked, behind]);
    expect(batches.flat().slice(-2)).toEqual(['extend 1', 'ack 1']);
  });
});

describe('requests whose taker failed', () => {
  it('run by themselves if the taker may have caused the error', async () => {
    const { batcher, batches } = recording();
    const outcome = batcher.add('ack 1');
    batcher.takerFailed(batcher.take(), INVALID);
    expect(await outcome).toBe('done ack 1');
    expect(batches).toEqual([['ack 1']]);
  });

  it('fail with it if they may have been applied', async () => {
    const { batcher, batches } = recording();
    const outcome = batcher.add('ack 1');
    batcher.takerFailed(batcher.take(), new Error('connection lost'));
    await expect(outcome).rejects.toThrow('connection lost');
    await nextIteration();
    expect(batches).toEqual([]);
  });
});

describe('the sql backend under many requests at once', () => {
  it('fails only the store whose job cannot be stored, and stores none of its jobs', async () => {
    const { backend } = await migrated();
    const broken = newJob({ header: { priority: null as never } });
    const results = await Promise.allSettled([
      backend.store([newJob()]),
      backend.store([newJob(), newJob()]),
      backend.store([newJob(), broken]),
      backend.store([newJob()]),
    ]);
    expect(results.map(({ status }) => status)).toEqual(['fulfilled', 'fulfilled', 'rejected', 'fulfilled']);
    expect((await backend.count('mail')).ready).toBe(4);
  });

  it('settles the others when one follow-up cannot be stored, and leaves that delivery reserved', async () => {
    const { backend } = await migrated();
    await backend.store([newJob(), newJob(), newJob()]);
    const items = await backend.reserve(['mail'], 3);
    const followUps = [newJob({ header: { priority: null as never } })];
    const results = await Promise.allSettled(
      items.map(({ receipt }, index) =>
        backend.settle([{ operation: 'ack', receipt, followUps: index === 1 ? followUps : [] }]),
      ),
    );
    expect(results.map(({ status }) => status)).toEqual(['fulfilled', 'rejected', 'fulfilled']);
    expect(await backend.count('mail')).toMatchObject({ ready: 0, reserved: 1 });
  });

  it('promotes at most 100 due jobs in each reserve, and all of them in the end', async () => {
    const { backend, orm } = await migrated();
    await backend.store(Array.from({ length: 250 }, () => newJob({ delaySeconds: 60 })));
    await orm.em.getConnection().execute('update kinetis_queue_jobs set due_at = due_at - 120000');
    const counts: number[] = [];
    for (let round = 0; round < 4; round += 1) counts.push((await backend.reserve(['mail'], 1_000)).length);
    expect(counts).toEqual([100, 100, 50, 0]);
  });

  it('lets timers through while a loop awaits nothing but the queue', async () => {
    const { backend } = await migrated();
    // An application's test may have set the clock forward earlier.
    const clock = vi.spyOn(performance, 'now').mockReturnValue(performance.now() + 3_600_000);
    await backend.count('mail');
    clock.mockRestore();
    const timer = new AbortController();
    setTimeout(() => timer.abort(), 0);
    for (let round = 0; round < 2_000 && !timer.signal.aborted; round += 1) {
      await backend.store([newJob()]);
      const [item] = await backend.reserve(['mail'], 1);
      await backend.settle([{ operation: 'ack', receipt: item?.receipt, followUps: [] }]);
    }
    expect(timer.signal.aborted).toBe(true);
  });

  it('stores ten thousand jobs in one call', async () => {
    const { backend } = await migrated();
    const outcomes = await backend.store(Array.from({ length: 10_000 }, () => newJob()));
    expect(outcomes.every(({ status }) => status === 'applied')).toBe(true);
    expect((await backend.count('mail')).ready).toBe(10_000);
    expect(await backend.clear('mail')).toBe(10_000);
  });
});
