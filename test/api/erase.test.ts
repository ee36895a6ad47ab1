// @module-tag no-server
import Database from 'better-sqlite3';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { Tracker } from '../../lib/features/tracking/index.js';
import { removeExpiredOutcomes } from '../../lib/features/tracking/outcome-expiry.js';
import {
  connectQueue,
  InvalidQueueArgumentException,
  QueueNotAdministrableException,
} from '../../lib/index.js';
import { forEachCrashPoint, freezingAt } from '../support/crash-points.js';
import {
  eraseAll,
  linesWith,
  openProcess,
  placesOf,
  plantEverywhere,
  Saga,
  Secret,
  STORES,
  Task,
} from '../support/erasure.js';
import { deferred, waitFor } from '../support/eventually.js';
import { openSite } from '../support/site.js';

const metadata = { tenant: 'acme' };
const ACME = { metadata };
const IDLE = { queue: 'idle' };
const KEY = Buffer.alloc(32, 1).toString('base64');
const task = (text = 'acme:data', act?) => new Task({ text, ...(act && { act }) });
const reasonsIn = ({ remaining }) => Object.fromEntries(remaining.map(({ id, reason }) => [id, reason]));

async function open(features = {}, options = {}) {
  const store = await STORES.memory(options);
  const process = await openProcess(store, features);
  return Object.assign(process, { store, traces: () => linesWith(store, 'acme') });
}

describe('the filter of erase()', () => {
  it.for([
    undefined,
    {},
    { queues: ['idle'] },
    { states: ['ready'], until: new Date() },
    { group: undefined },
    { name: 'task', group: undefined },
    { metadata: {} },
    { metadata: { tenant: undefined } },
    { metadata: { tenant: '' } },
    { text: ' ' },
    { name: 'task', queues: [] },
    { name: 'task', states: [] },
    { name: 'task', limit: 1 },
    { name: 'task', cursor: 'a' },
  ])('rejects %o', async (filter) => {
    const { queue, admin, traces } = await open();
    await queue.push(task(), IDLE);
    await expect(admin.erase(filter)).rejects.toThrow(InvalidQueueArgumentException);
    expect(await traces()).not.toEqual([]);
  });

  it('rejects an unknown option, which may be a mistyped dry run', async () => {
    const { admin } = await open();
    await expect(admin.erase(ACME, { dryrun: true })).rejects.toThrow(InvalidQueueArgumentException);
  });

  it.for([
    [{ group: 'a' }, { group: 'a' }],
    [{ key: 'a' }, { uniqueKey: 'a' }],
    [{ text: 'ACME:' }, {}],
    [{ name: 'task', queues: ['work'] }, {}],
  ])('selects by %o, in every state', async ([filter, options]) => {
    const { queue, admin, start, failure, traces, store } = await open({ track: { args: true } });
    await start();
    await queue.job(await queue.push(task(), options)).result();
    await failure(await queue.push(task('acme:data', 'fail'), options));
    await queue.push(task(), { ...options, delaySeconds: 60 });
    await queue.push(task('globex:data'), { ...IDLE, group: 'b', uniqueKey: 'b' });
    expect(await admin.erase(filter)).toEqual({ erased: 3, remaining: [] });
    expect(await traces()).toEqual([]);
    expect(await placesOf(store, 'globex')).toEqual(['globex:data']);
    expect(await queue.push(task(), options)).not.toBeNull();
  });

  it('selects by state and by time', async () => {
    const { queue, admin, start, store, schedules } = await open({ track: { args: true } });
    await start();
    await schedules.upsert('nightly', { cron: '0 3 1 1 *', job: task('acme:schedule'), metadata });
    const old = queue.job(await queue.push(task('acme:old'), ACME));
    await old.result();
    const until = (await old.status()).finishedAt;
    await waitFor('a later time', () => Date.now() > until);
    await queue.push(task('acme:ready'), { ...ACME, ...IDLE });
    await queue.push(task('acme:delayed'), { ...ACME, delaySeconds: 60, uniqueKey: 'a' });
    await admin.erase({ metadata, until });
    expect(await placesOf(store, 'acme')).toEqual(['acme:delayed', 'acme:ready', 'acme:schedule']);
    await admin.erase({ metadata, states: ['ready'] });
    expect(await placesOf(store, 'acme')).toEqual(['acme:delayed', 'acme:schedule']);
  });

  it('finds a status whose metadata was too large to be kept whole', async () => {
    const { queue, admin, start, traces } = await open({ track: { args: true } });
    await start();
    const noted = (name) => ({ job: task(), metadata: { [name]: 'x'.repeat(3_000), ...metadata } });
    const [, last] = await queue.chain([noted('first'), noted('second')]);
    await queue.job(last).result();
    expect(await admin.erase(ACME)).toEqual({ erased: 2, remaining: [] });
    expect(await traces()).toEqual([]);
  });

  it('compares the exact value of a sensitive argument, and reports a status that hides it', async () => {
    const { queue, admin, start } = await open({ track: true });
    await start();
    const push = (options = {}) =>
      queue.push(new Secret({ text: 'ada@acme.example' }), {
        metadata: { user: 'ada@acme.example' },
        ...options,
      });
    const [finished, waiting] = [await push(), await push(IDLE)];
    await queue.job(finished).result();
    const result = await admin.erase({ metadata: { user: 'ada@acme.example' } });
    expect([result.erased, reasonsIn(result)]).toEqual([1, { [finished]: 'redacted' }]);
    expect(await queue.job(waiting).status()).toBeNull();
    expect(await admin.erase({ text: finished })).toEqual({ erased: 1, remaining: [] });
  });

  it('searches encrypted arguments only with their key, and otherwise reports the job', async () => {
    const { queue, admin, store } = await open({ encryption: { keys: [KEY] } });
    const id = await queue.push(new Secret({ text: 'ada@acme.example' }), IDLE);
    const keyless = await openProcess(store);
    expect(reasonsIn(await keyless.admin.erase({ text: 'ada@' }))).toEqual({ [id]: 'encrypted' });
    expect(await admin.erase({ text: 'bob@' })).toEqual({ erased: 0, remaining: [] });
    expect(await admin.erase({ text: 'ada@' })).toEqual({ erased: 1, remaining: [] });
  });

  it('reports a job that cannot be decoded, if its text has the value', async () => {
    const { queue, admin } = await open();
    const header = {
      v: 1,
      serial: 0,
      attempts: 0,
      deferrals: 0,
      graceRounds: 0,
      leaseSeconds: null,
      priority: 0,
      rank: 0,
      uniqueKey: null,
    };
    const cut = (id, tenant) => ({
      id,
      queue: 'idle',
      header,
      body: `{"metadata":{"tenant":"${tenant}"`,
      delaySeconds: 0,
    });
    const id = 'a'.repeat(32);
    await queue.connection.backend.store([cut(id, 'acme'), cut('b'.repeat(32), 'globex')]);
    expect(reasonsIn(await admin.erase(ACME))).toEqual({ [id]: 'unreadable' });
    expect(await admin.erase({ text: id })).toEqual({ erased: 1, remaining: [] });
  });
});

describe('erase()', () => {
  it('hides an erased job from every lookup', async () => {
    const { queue, admin, start, failure } = await open({ track: { args: true } });
    await start();
    const ids = [
      await queue.push(task(), ACME),
      await queue.push(task('acme', 'fail'), { ...ACME, uniqueKey: 'a' }),
    ];
    await Promise.all([queue.job(ids[0]).result(), failure(ids[1])]);
    await admin.erase(ACME);
    for (const id of ids) {
      expect(await queue.job(id).details()).toBeNull();
      expect((await admin.explain(id)).job).toBeNull();
      expect(await admin.cancel(id)).toBe(false);
      await expect(queue.job(id).result()).rejects.toMatchObject({ code: 'UNKNOWN_JOB' });
      await expect(admin.rerun(id)).rejects.toMatchObject({ code: 'UNKNOWN_JOB' });
    }
    expect((await admin.search({ queues: ['work'] })).jobs).toEqual([]);
    expect((await admin.search({ key: 'a' })).jobs).toEqual([]);
    expect(await admin.history.counts('work')).toEqual({ succeeded: 0, failed: 0, cancelled: 0 });
  });

  it('ends the wait of a caller for the result', async () => {
    const { queue, admin } = await open({ track: true });
    const waiting = queue.job(await queue.push(task(), ACME)).result();
    await Promise.all([expect(waiting).rejects.toThrow(), admin.erase(ACME)]);
  });

  it.for([{}, { track: { args: true } }])(
    'keeps a running job with %o in remaining until it has ended',
    async (options) => {
      const { queue, admin, start, runs, gate, traces } = await open();
      await start();
      const id = await queue.push(task('acme:data', 'block'), { ...ACME, ...options });
      await waitFor('the start', () => runs.length > 0);
      // Cancelling changes the state by which the first call has selected the job.
      const filter = { metadata, states: ['running'] };
      for (const dryRun of [true, false, false])
        expect(await admin.erase(filter, { dryRun })).toMatchObject({
          erased: 0,
          remaining: [{ id, reason: 'running' }],
        });
      gate.resolve();
      expect(await eraseAll({ admin }, filter)).toBe(1);
      expect(await traces()).toEqual([]);
    },
  );

  it.for([{}, { track: true }])(
    'erases the job of a crashed worker with %o once its lease has ended',
    async (options) => {
      let skippedMs = 0;
      const { queue, admin, traces } = await open(
        {},
        { leaseSeconds: 10, clock: { now: () => Date.now() + skippedMs } },
      );
      const id = await queue.push(task(), { ...ACME, ...options });
      await queue.connection.reserve(['work'], 1);
      expect(reasonsIn(await admin.erase(ACME))).toEqual({ [id]: 'running' });
      skippedMs = 11_000;
      expect(await admin.erase(ACME)).toEqual({ erased: 1, remaining: [] });
      expect(await traces()).toEqual([]);
    },
  );

  it('lets the undos of a job run first', async () => {
    const { queue, admin, start, parks, undos, traces } = await open();
    const worker = await start();
    const id = await queue.push(
      new Saga({ text: 'acme:step', next: 'wait', undo: 'works', child: task().data }),
      ACME,
    );
    await parks(id);
    await worker.stop();
    for (const dryRun of [true, false])
      expect(await admin.erase(ACME, { dryRun })).toMatchObject({
        erased: 0,
        remaining: expect.arrayContaining([expect.objectContaining({ id, reason: 'undoing' })]),
      });
    await start();
    await eraseAll({ admin }, ACME);
    expect(undos).toEqual(['acme:step']);
    expect(await traces()).toEqual([]);
  });

  it('never drops an undo that has failed', async () => {
    const { queue, admin, start, failure, traces } = await open();
    await start();
    const id = await queue.push(new Saga({ text: 'acme:step', next: 'fail', undo: 'fails' }), ACME);
    await failure(id);
    await waitFor('the debt', async () => (await admin.steps.owing()).jobs.length > 0);
    expect(reasonsIn(await admin.erase(ACME))).toEqual({ [id]: 'undo-failed' });
    expect((await admin.steps.owing()).jobs).toMatchObject([{ id }]);
    await admin.steps.forget(id);
    expect(await admin.erase(ACME)).toEqual({ erased: 1, remaining: [] });
    expect(await traces()).toEqual([]);
  });

  it('erases the children of a job, although they do not match', async () => {
    const { queue, admin, start, traces } = await open({ track: { args: true } });
    await start();
    await queue.job(await queue.push(new Saga({ text: 'a', next: 'end', child: task().data }))).result();
    expect(await admin.erase({ name: 'saga' })).toEqual({ erased: 2, remaining: [] });
    expect(await traces()).toEqual([]);
  });

  it('keeps the result of a child until a parent that does not match has ended', async () => {
    const { queue, admin, start, parks, store } = await open();
    await start();
    const parent = queue.job(
      await queue.push(new Saga({ text: 'globex', next: 'wait', child: task().data })),
    );
    await parks(parent.id);
    expect(await admin.erase({ name: 'task' })).toMatchObject({
      erased: 0,
      remaining: [{ reason: 'needed' }],
    });
    await parent.signal('approval');
    expect(await parent.result()).toBe('globex');
    await eraseAll({ admin }, { name: 'task' });
    expect(await linesWith(store, 'acme')).toEqual([]);
    expect(await parent.result()).toBe('globex');
  });

  it('keeps the result of a job until the other jobs of its flow have read it', async () => {
    const { queue, admin, start, traces } = await open();
    await start();
    const flow = await queue.flow({
      first: { job: task(), metadata },
      second: { job: task('globex'), after: ['first'], ...IDLE },
    });
    await waitFor('the first job', async () => (await flow.status()).succeeded === 1);
    expect(reasonsIn(await admin.erase(ACME))).toEqual({ [flow.ids.first]: 'needed' });
    await start({ queues: ['idle'] });
    await flow.wait();
    await eraseAll({ admin }, ACME);
    expect(await traces()).toEqual([]);
    expect(await flow.results()).toEqual({ second: 'globex is done' });
  });

  it('does not keep a result for a failed job of its flow that was erased before', async () => {
    const { queue, admin, start, traces } = await open();
    await start();
    const flow = await queue.flow({
      first: { job: task(), metadata },
      second: { job: task('globex', 'fail'), after: ['first'], metadata: { tenant: 'globex' } },
    });
    await flow.wait();
    await eraseAll({ admin }, { metadata: { tenant: 'globex' } });
    await eraseAll({ admin }, ACME);
    expect(await traces()).toEqual([]);
  });

  it('reports a job that another call has cancelled meanwhile', async () => {
    const { queue, admin, start, store, runs } = await open();
    await start();
    const id = await queue.push(task('acme:data', 'block'), { metadata, track: true });
    await waitFor('the start', () => runs.length > 0);
    const filter = { metadata, states: ['running'] } as const;
    let other;
    const overtaken = await openProcess(store, {}, async (_, call, [kind]) => {
      const reply = await call();
      if (String(kind).startsWith('erasure:')) await (other ??= admin.erase(filter));
      return reply;
    });
    expect(reasonsIn(await overtaken.admin.erase(filter))).toEqual({ [id]: 'running' });
  });

  it('does not know an erased job that gets a signal', async () => {
    const { queue, admin } = await open();
    const id = await queue.push(new Saga({ text: 'a', next: 'wait' }), { metadata });
    await admin.erase(ACME);
    await expect(queue.job(id).signal('approval')).rejects.toMatchObject({ code: 'UNKNOWN_JOB' });
  });

  it('lets a batch of two tenants finish, and counts only its unfinished members as cancelled', async () => {
    const { queue, admin, start, runs, traces } = await open({ track: true });
    await start();
    const members = [task(), task('acme', 'fail'), task()].map((job, at) => ({
      job,
      metadata,
      ...(at === 2 && IDLE),
    }));
    const batch = await queue.batch([...members, { job: task('globex:member'), ...IDLE }], {
      onFinish: task('globex:callback'),
    });
    await waitFor('two ends', async () => (await batch.status()).pending === 2);
    expect(await eraseAll({ admin }, ACME)).toBe(3);
    expect(await traces()).toEqual([]);
    await start({ queues: ['idle'] });
    expect(await batch.wait()).toMatchObject({ total: 4, succeeded: 2, failed: 1, cancelled: 1 });
    await waitFor('the callback', () => runs.includes('globex:callback'));
    expect(await batch.retry()).toBe(0);
  });

  it('ends a chain before a matching job, and lets the earlier jobs run', async () => {
    const { queue, admin, start, runs, traces } = await open({ track: true });
    const [first, , last] = await queue.chain([
      task('globex:first'),
      { job: task(), group: 'acme' },
      task('globex:last'),
    ]);
    expect(await admin.erase({ group: 'acme' })).toEqual({ erased: 1, remaining: [] });
    expect(await traces()).toEqual([]);
    await start();
    await queue.job(first).result();
    expect(await queue.job(last).status()).toMatchObject({ state: 'cancelled' });
    expect(runs).toEqual(['globex:first']);
  });

  it.for(['an erasure', 'a reschedule'])('keeps a chain cut that %s has read before', async (what) => {
    const { queue, admin, store, traces } = await open({ track: true });
    const [first] = await queue.chain([
      task('globex:first'),
      { job: task(), group: 'acme' },
      { job: task('initech:last'), group: 'initech' },
    ]);
    const { intercept, frozen, thaw } = freezingAt((name) => name === 'rescheduleJob');
    const other = await openProcess(store, { track: true }, intercept);
    const late =
      what === 'an erasure'
        ? other.admin.erase({ group: 'initech' })
        : other.queue.job(first).reschedule({ delaySeconds: 60 });
    await frozen;
    expect(await admin.erase({ group: 'acme' })).toEqual({ erased: 1, remaining: [] });
    thaw();
    expect(await late).toEqual(what === 'an erasure' ? { erased: 1, remaining: [] } : true);
    expect(await traces()).toEqual([]);
  });

  it.for(['its schedule', 'its error'])('leaves no trace of %s if a run is recorded late', async (what) => {
    const store = await STORES.memory();
    const { intercept, frozen, thaw } = freezingAt(
      (_, [writes]) =>
        Array.isArray(writes) && writes.some(({ kind, put }) => put && kind.startsWith('runs:')),
    );
    const { admin, schedules } = await openProcess(store);
    const name = what === 'its schedule' ? 'acme:report' : 'report';
    await schedules.upsert(name, { cron: '0 3 1 1 *', job: task('acme', 'fail'), metadata });
    await schedules.runNow(name);
    if (name === 'report') await schedules.upsert(name, { cron: '0 3 1 1 *', job: task('globex') });
    const worker = await (await openProcess(store, {}, intercept)).start();
    await frozen;

    await eraseAll({ admin }, ACME);
    thaw();
    await worker.stop();

    expect(await linesWith(store, 'acme')).toEqual([]);
  });

  it('warns if no stored job has a key of the metadata', async () => {
    const { queue, admin, log } = await open();
    await queue.push(task(), { metadata: { 'x-tenant-id': 'acme' } });
    await admin.erase({ metadata: { 'x-tenant-id': 'globex' } });
    expect(log.lines).toEqual([]);
    expect(await admin.erase(ACME)).toEqual({ erased: 0, remaining: [] });
    expect(log.lines).toHaveLength(1);
  });

  it('reports a job in the chain of a failed job that does not match', async () => {
    const { queue, admin, start, failure } = await open();
    await start();
    const [first, second] = await queue.chain([task('globex', 'fail'), { job: task(), metadata }]);
    await failure(first);
    expect(reasonsIn(await admin.erase(ACME))).toEqual({ [second]: 'chained' });
  });

  it('erases a job that waits for its key, and the error of a scheduled run', async () => {
    const { queue, admin, start, runs, gate, traces, schedules, failure } = await open();
    await start();
    await queue.push(task('globex', 'block'), { uniqueKey: 'a', track: true });
    await waitFor('the start', () => runs.length > 0);
    await queue.push(task(), { ...ACME, uniqueKey: 'a', onDuplicate: 'replace' });
    await schedules.upsert('report', { cron: '0 3 1 1 *', job: task('acme', 'fail'), metadata });
    await failure(await schedules.runNow('report'));
    await schedules.upsert('report', { cron: '0 3 1 1 *', job: task('globex') });
    expect(await eraseAll({ admin }, ACME)).toBe(2);
    expect(await traces()).toEqual([]);
    expect((await schedules.get('report')).recentRuns).toMatchObject([{ state: 'failed', error: null }]);
    gate.resolve();
  });

  it('deletes the records that have expired, which no worker has removed yet', async () => {
    const store = await STORES.sqlite();
    const { queue, admin, start } = await openProcess(store, { history: { maxAgeSeconds: 0.2 } });
    const worker = await start();
    const push = (options) => queue.push(task(), { ...ACME, track: { args: true }, ...options });
    const jobs = [queue.job(await push()), queue.job(await push({ uniqueKey: 'a' }))];
    await Promise.all(jobs.map((job) => job.result().catch(() => undefined)));
    await worker.stop();
    await waitFor('the expiry', async () =>
      (await Promise.all(jobs.map((job) => job.status()))).every((status) => !status),
    );
    await admin.erase(ACME);
    expect(await linesWith(store, 'acme')).toEqual([]);
  });

  it('reports its progress, and lists what an abort has left', async () => {
    const { queue, admin, traces } = await open({ track: true });
    await queue.pushMany(
      Array.from({ length: 25 }, () => task()),
      ACME,
    );
    const controller = new AbortController();
    const { erased, remaining } = await admin.erase(ACME, {
      signal: controller.signal,
      onProgress: () => controller.abort(),
    });
    expect(erased).toBeGreaterThan(0);
    expect(remaining.map(({ reason }) => reason)).toEqual(Array(25 - erased).fill('aborted'));
    await expect(admin.erase(ACME, { signal: controller.signal })).rejects.toBe(controller.signal.reason);
    const progress = [];
    await admin.erase(ACME, { onProgress: (...counts) => progress.push(counts) });
    expect(progress.at(-1)).toEqual([remaining.length, remaining.length]);
    expect(await traces()).toEqual([]);
  });

  it('works without a state store, unless a job needs one', async () => {
    const { store, queue } = await open();
    const plain = await connectQueue(store.backend({}));
    await plain.queue.push(task(), ACME);
    expect(await plain.admin.erase(ACME)).toEqual({ erased: 1, remaining: [] });
    await queue.push(task(), { ...ACME, track: true });
    await expect(plain.admin.erase(ACME)).rejects.toMatchObject({ code: 'QUEUE_CONFIGURATION' });
  });

  it('leaves the jobs of another connection in the same state store alone', async () => {
    const [state, ...stores] = await Promise.all([1, 2, 3].map(() => STORES.memory()));
    const [own, other] = await Promise.all(
      stores.map((store, at) =>
        openProcess(store, () => ({
          default: store.backend({ stateStore: 'state', storedName: `app-${at}`, track: true }),
          state: state.backend({}),
        })),
      ),
    );
    await other.start();
    await other.queue.job(await other.queue.push(task(), ACME)).result();
    const waiting = await other.queue.push(task(), { ...ACME, ...IDLE });
    await own.queue.push(task(), ACME);
    expect(await own.admin.erase(ACME)).toEqual({ erased: 1, remaining: [] });
    expect(await other.queue.job(waiting).status()).toMatchObject({ state: 'waiting' });
    expect(await other.admin.erase(ACME)).toEqual({ erased: 2, remaining: [] });
    expect(await linesWith(state, 'acme')).toEqual([]);
  });

  it('covers the inbox and the outbox', async () => {
    const [database, store] = [await STORES.sqlite(), await STORES.memory()];
    const { queue, admin, start, runs } = await openProcess(store, () => ({
      default: store.backend({ stateStore: 'database', outbox: 'database' }),
      database: database.backend({ inbox: true }),
    }));
    const insert = (tenant, more = 'null') =>
      database.query(
        `insert into kinetis_queue_inbox (name, args, metadata, priority) values ('task', '{"text":"${tenant}:row"}', '{"tenant":"${tenant}"}', ${more})`,
      );
    await insert('acme', 1_000);
    const worker = await start();
    await waitFor(
      'the failed row',
      async () => (await database.query('select 1 from kinetis_queue_failed_jobs')).length > 0,
    );
    await worker.stop();
    await Promise.all([insert('acme'), insert('globex')]);
    const transaction = new Database(database.file).exec('begin');
    for (const options of [{}, { track: { args: true } }])
      await queue.push(task(), { ...ACME, ...options, transaction });
    transaction.exec('commit').close();
    expect(await admin.erase(ACME)).toEqual({ erased: 4, remaining: [] });
    expect(await linesWith(database, 'acme')).toEqual([]);
    await start();
    await waitFor('the other row', () => runs.length > 0);
    expect(runs).toEqual(['globex:row']);
  });

  it('is rejected by a backend that cannot delete a waiting message', async () => {
    const { admin } = await openSite({ browse: false });
    await expect(admin.erase(ACME)).rejects.toThrow(QueueNotAdministrableException);
  });
});

describe('erase() next to a worker that stands still', () => {
  /** The worker waits before the chosen requests until the test releases it. */
  async function withStalledWorker(isStalled: (name: string, request: string) => boolean, options = {}) {
    const process = await open({}, options);
    const [stalled, released] = [deferred(), deferred()];
    const worker = await openProcess(process.store, {}, async (name, call, args) => {
      if (isStalled(name, JSON.stringify(args))) await (stalled.resolve(), released.promise);
      return call();
    });
    onTestFinished(() => released.resolve());
    await worker.start();
    return Object.assign(process, { stalled: stalled.promise, release: () => released.resolve() });
  }
  const isAck = (name: string, request: string) =>
    /settle|commit/.test(name) && request.includes('acme:data');
  const storesResult = (name: string, request: string) =>
    /write|commit/.test(name) && request.includes(':results:');

  it.for([
    ['a parked job', { text: 'acme:data', next: 'wait' }],
    ['a child that does not match', { text: 'a', next: 'end', child: task().data }],
  ] as const)('reports the message of %s until its ack', async ([, data]) => {
    const { queue, admin, stalled, release, traces } = await withStalledWorker(isAck);
    await queue.push(new Saga(data));
    await stalled;
    expect((await admin.erase({ name: 'saga' })).remaining).not.toEqual([]);
    release();
    await eraseAll({ admin }, { name: 'saga' });
    expect(await traces()).toEqual([]);
  });

  it('removes both messages of a job that was stored twice', async () => {
    const { queue, admin, store, traces } = await open();
    const backend = await store.backend()();
    await queue.push(task(), { ...IDLE, metadata });
    await backend.store((await backend.listJobs({ ...IDLE, state: 'ready', limit: 1 })).jobs);
    expect(await traces()).toHaveLength(2);
    expect(await admin.erase(ACME)).toEqual({ erased: 1, remaining: [] });
    expect(await traces()).toEqual([]);
  });

  async function withUnstoredResult() {
    const process = await withStalledWorker(storesResult);
    const flow = await process.queue.flow({ only: { job: task(), metadata } });
    await process.stalled;
    await waitFor('the ack', async () => (await process.queue.counts('work')).reserved === 0);
    return Object.assign(process, { flow });
  }

  it('reports a result that the worker has yet to store in its flow', async () => {
    const { admin, flow, release, traces } = await withUnstoredResult();
    expect(reasonsIn(await admin.erase(ACME))).toEqual({ [flow.ids.only]: 'settling' });
    release();
    await eraseAll({ admin }, ACME);
    expect(await traces()).toEqual([]);
  });

  async function withUnstoredFailure(failedJobs) {
    const storesFailure = (name, request) => /write|commit/.test(name) && request.includes(':failure:');
    const process = await withStalledWorker(storesFailure, { failedJobs });
    await process.queue.batch([{ job: task('acme:data', 'fail'), metadata }]);
    await process.stalled;
    await waitFor('the ack', async () => (await process.queue.counts('work')).reserved === 0);
    return process;
  }

  it.for([
    ['a result', withUnstoredResult],
    ['a failure without a failed job', () => withUnstoredFailure(false)],
    ['a failure in a queue that keeps none', () => withUnstoredFailure({ queues: { work: false } })],
  ] as const)('finds %s that the worker stores behind the scan', async ([, prepare]) => {
    const { admin, store, release, traces } = await prepare();
    const state = (await store.backend()()).stateStore();
    const scans = await state.scans();
    const hasJournal = async () => (await traces()).some((line) => line.includes('"timer:'));
    // The scan passes the parts of batches before the worker goes on, and reads all other records afterwards.
    const late = (scan) => async (page) => {
      release();
      await waitFor('the end of the journal', async () => !(await hasJournal()));
      const { records, cursor } = await scan(page);
      return { records: records.filter(({ kind }) => kind !== 'batch-part'), cursor };
    };
    vi.spyOn(state, 'scans').mockResolvedValueOnce(scans.map(late));
    await eraseAll({ admin }, ACME);
    expect(await traces()).toEqual([]);
  });

  it('finds an outcome that a worker with a shorter retention turns into a record meanwhile', async () => {
    const { queue, admin, start, store, traces } = await open({ track: true });
    await start();
    await queue.job(await queue.push(task(), ACME)).result();
    const { outcomes } = await store.backend()();
    const { connection } = (await openProcess(store, { history: { maxAgeSeconds: 60 } })).queue;
    const { now, records } = await outcomes.oldest();
    vi.spyOn(outcomes, 'oldest').mockImplementationOnce(async () => {
      const inAnHour = {
        oldest: async () => ({ now: now + 3_600_000, records }),
        list: outcomes.list.bind(outcomes),
      };
      const own = { limit: 10, ownQueues: ['work'] };
      expect(await removeExpiredOutcomes(connection.feature(Tracker).records, inAnHour, own)).toBe(1);
      return outcomes.oldest();
    });
    expect(await admin.erase(ACME)).toEqual({ erased: 1, remaining: [] });
    expect(await traces()).toEqual([]);
  });
});

describe('erase() in a process that is killed', () => {
  async function afterKill(crash) {
    const process = await open({ monitoring: true });
    const worker = await process.start();
    await Promise.all([plantEverywhere(process, 'acme'), plantEverywhere(process, 'globex')]);
    await worker.stop();
    const [others, runs] = [await placesOf(process.store, 'globex'), process.runs.length];
    const doomed = await openProcess(process.store, {}, crash.intercept);
    await crash.run(() => doomed.admin.erase(ACME));
    await eraseAll(process, ACME);
    expect(await process.traces()).toEqual([]);
    expect(await placesOf(process.store, 'globex')).toEqual(others);
    expect(process.runs.slice(runs)).toEqual([]);
    await process.client.close();
  }

  it('is finished by a second call, wherever it was', { tags: ['release'], timeout: 900_000 }, async () => {
    expect(await forEachCrashPoint(afterKill)).toBeGreaterThan(50);
  });
});
