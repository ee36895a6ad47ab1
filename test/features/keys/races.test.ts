// @module-tag no-server
import { describe, expect, it } from 'vitest';
import { ClearableQueue } from '../../../lib/api/index.js';
import { InvalidQueueArgumentException, OutcomeUnknown, ServerRefused } from '../../../lib/contract/index.js';
import { endsWithin } from '../../../lib/internal/deadline.js';
import { sleep } from '../../../lib/internal/time.js';
import type { PushOptions } from '../../../lib/queue/index.js';
import { forEachCrashPoint } from '../../support/crash-points.js';
import { deferred, eventually } from '../../support/eventually.js';
import { type FeatureFixture, firedBy, type Interceptor } from '../../support/feature-fixture.js';
import { job, never, openSite, slow } from '../../support/site.js';
import { useVirtualTime } from '../../support/time.js';
import { COMMITTED, memoryOutbox, OutboxFixture } from '../outbox/outbox-fixture.js';

useVirtualTime();

type Site = Awaited<ReturnType<typeof openSite>>;

const BROKER = { unique: false, browse: false };
const REPLACE = { onDuplicate: 'replace' } as const;
const JOIN = { onDuplicate: 'join', track: true } as const;
const DAY = 86_400;

const push = ({ queue }: Pick<FeatureFixture, 'queue'>, label: string, options: PushOptions = {}) =>
  queue.push(job(label), { uniqueKey: 'k', ...options }) as Promise<string>;

/** Starts the job "old", which runs until the returned function ends it, with an error if it gets one. */
async function startOld(site: Site, options: PushOptions = { track: true }, process = site.process()) {
  const held = deferred();
  site.handler = (_, { label }) => label === 'old' && site.runs.length === 1 && held.promise;
  const id = await push(site, 'old', options);
  const running = process.worker().processNext(1);
  await eventually('the old job', () => site.runs.length > 0);
  return { id, end: (error?: Error) => (error ? held.reject(error) : held.resolve(), running) };
}

/** Lets `work` happen just before the first call that `isIt` selects. */
function before(isIt: (name: string, args: any[]) => boolean, work: () => Promise<unknown>): Interceptor {
  let isDone = false;
  return async (name, call, args) => {
    if (!isDone && isIt(name, args)) await ((isDone = true), work());
    return call();
  };
}

const writesKey = (name: string, [writes]: any[]) =>
  name === 'state.write' && writes[0].name.startsWith('kinetis:key:');

const readsStatus = (name: string, [kind]: any[]) => name === 'state.read' && kind === 'job';

const losesReply: Interceptor = async (name, call) => {
  const result = await call();
  return name === 'store' ? [{ status: 'unknown', error: new OutcomeUnknown('No answer.') }] : result;
};

const refusesStore: Interceptor = async (name, call) =>
  name === 'store' ? [{ status: 'refused', error: new ServerRefused('Down.') }] : call();

describe.for([
  ['in the backend', {}],
  ['in the state store', BROKER],
] as const)('with the keys %s', ([, capabilities]) => {
  const open = () => openSite({ ...capabilities, transactionalPush: true });

  it('cancels the last of many replacements if another process replaces it at once', async () => {
    const site = await open();
    const process = site.process(before(readsStatus, () => push(site, 'last', REPLACE)));
    const entry = { job: job(), uniqueKey: 'k', ...REPLACE };
    const ids = await process.queue.pushMany(Array.from({ length: 200 }, () => entry));
    await site.skip(10);
    await site.runAll();
    expect(await Promise.all(ids.map(site.stateOf))).not.toContain('waiting');
  });

  it('does not retry a replaced job after its replacement was cancelled', async () => {
    const site = await open();
    const old = await startOld(site, { track: true, maxAttempts: 3 });
    await push(site, 'new', REPLACE);
    await (await site.queue.find('k'))?.cancel();
    await old.end(new Error('No.'));
    await site.skip(60);
    expect(await site.runAll()).toEqual(['old']);
  });

  it('does not retry an untracked job that another process replaced while it ran', async () => {
    const site = await open();
    const old = await startOld(site, { maxAttempts: 3 });
    await push(site, 'new', REPLACE);
    await old.end(new Error('No.'));
    await site.runAll();
    await site.skip(2);
    expect(await site.runAll()).toEqual(['old', 'new']);
  });

  it('waits for the handler of a cancelled job whose message was delivered again', async () => {
    const site = await open();
    // The lease is not renewed, but the claim is.
    const cutOff = site.process(async (name, call, [first]: any[]) =>
      name === 'settle' && first[0].operation === 'extend' ? [{ status: 'applied' }] : call(),
    );
    const old = await startOld(site, { track: true }, cutOff);
    await sleep(11_000);
    await site.queue.job(old.id).cancel();
    await push(site, 'new', JOIN);
    const runs = [...(await site.runAll())];
    await old.end();
    expect(runs).toEqual(['old']);
  });

  it('starts a job that joins after a crash at any call of a cancellation', async () => {
    await forEachCrashPoint(async (crash) => {
      const site = await open();
      const old = await push(site, 'old', { track: true, delaySeconds: DAY });
      await crash.run(() => site.process(crash.intercept).queue.job(old).cancel());
      const id = await push(site, 'new', JOIN);
      await site.skip(10);
      expect(await site.runAll()).toEqual(id === old ? [] : ['new']);
    });
  });

  it('frees the key of a job that is cancelled just before it waits for its retry', async () => {
    const site = await open();
    site.handler = () => Promise.reject(new Error('No.'));
    const old = await push(site, 'old', { track: true, maxAttempts: 2 });
    const process = site.process(async (name, call, [settlements]: any[]) => {
      if (name !== 'settle') return call();
      await site.queue.job(old).cancel();
      return site.servers.jobs.settle([{ ...settlements[0], delaySeconds: 600 }]);
    });
    await process.worker().processNext(1);
    expect([await site.stateOf(old), await push(site, 'new')]).toEqual(['cancelled', expect.any(String)]);
  });

  it('keeps a job that was pushed after a replacement was cancelled', async () => {
    const site = await open();
    const old = await startOld(site, {});
    const replacement = await push(site, 'replacement', REPLACE);
    // The process dies when the status says "cancelled".
    await new Promise<void>((died) => {
      const doomed = site.process((name, call, args) => (writesKey(name, args) ? (died(), never) : call()));
      void doomed.queue.job(replacement).cancel();
    });
    await old.end();
    await push(site, 'new', JOIN);
    await site.skip(10);
    expect(await site.runAll()).toEqual(['old', 'new']);
  });

  it('gives two pushes that join one new job, if a cancelled holder ends between them', async () => {
    const site = await open();
    const old = await startOld(site);
    await site.queue.job(old.id).cancel();
    let first = '';
    const overtake = async () => {
      first = await push(site, 'first', JOIN);
      await old.end();
    };
    const second = await push(site.process(before(writesKey, overtake)), 'second', JOIN);
    expect(second).toBe(first);
  });

  it('joins a replacement that comes earlier in the same pushMany()', async () => {
    const site = await open();
    const [replacement, joined] = await site.queue.pushMany([
      { job: job('replacement'), uniqueKey: 'k', ...REPLACE },
      { job: job('joined'), uniqueKey: 'k', ...JOIN },
    ]);
    expect(joined).toBe(replacement);
  });

  it('joins a committed replacement that no worker has applied', async () => {
    const site = await open();
    const replacement = await push(site, 'replacement', { ...REPLACE, ...COMMITTED });
    expect(await push(site, 'joined', JOIN)).toBe(replacement);
  });

  it('clears a committed replacement that no worker has applied', async () => {
    const site = await open();
    await push(site, 'replacement', { ...REPLACE, ...COMMITTED });
    await new ClearableQueue(site.queue).clear('default');
    await site.skip(10);
    expect(await site.runAll()).toEqual([]);
  });

  it('runs no untracked job again after its replacement, if its worker died before the ack', async () => {
    const site = await open();
    await push(site, 'old');
    await site.dieBeforeSettlement();
    await push(site, 'new', REPLACE);
    await site.runAll();
    await site.skip(11);
    expect((await site.runAll()).at(-1)).toBe('new');
  });

  it('finds the last tracked job after an untracked one has had its key', async () => {
    const site = await open();
    const id = await push(site, 'tracked', { track: true });
    await site.runAll();
    await push(site, 'untracked');
    await site.runAll();
    expect((await site.queue.find('k'))?.id).toBe(id);
  });

  it.for([
    [
      'replacement',
      (name: string) => name === 'store',
      (late: FeatureFixture) => push(late, 'late', REPLACE),
    ],
    ['cancellation', writesKey, (late: FeatureFixture, id: string) => late.queue.job(id).cancel()],
    [
      'delivery',
      (name: string) => name === 'state.write',
      (late: FeatureFixture) => late.worker().processNext(1),
    ],
  ] as const)(
    'finds the job that ran last, after the slow %s of an earlier one',
    async ([, isSlow, call]) => {
      const site = await open();
      const old = await push(site, 'old', { track: true });
      const held = deferred();
      const calling = call(site.process(before(isSlow, () => held.promise)), old);
      await sleep(100);
      const id = await push(site, 'new', REPLACE);
      await sleep(100);
      await site.skip(12);
      expect(await site.runAll()).toEqual(['new']);
      held.resolve();
      await calling;
      expect(await site.runAll()).toEqual(['new']);
      expect((await site.queue.find('k'))?.id).toBe(id);
    },
  );

  it('finds an earlier job that an operator has retried after a later one', async () => {
    const site = await open();
    site.handler = () => site.runs.length === 1 && Promise.reject(new Error('No.'));
    const id = await push(site, 'old', JOIN);
    await site.runAll();
    await sleep(100);
    await push(site, 'new', JOIN);
    await site.runAll();
    await site.admin.failed.retry(id);
    expect(await site.runAll()).toEqual(['old', 'new', 'old']);
    expect((await site.queue.find('k'))?.id).toBe(id);
  });

  it('does not retry a job whose key was taken before its failure was listed', async () => {
    const site = await open();
    const old = await startOld(site, { track: true }, site.process(slow(500, (name) => name === 'settle')));
    const ending = old.end(new Error('No.'));
    await sleep(100);
    await push(site, 'new', { ...REPLACE, delaySeconds: 60 });
    expect(await site.admin.failed.retry(old.id)).toBe('duplicate');
    await ending;
    expect(await site.stateOf(old.id)).toBe('failed');
  });

  it('finds a failed job for as long as the history keeps it', async () => {
    const site = await open();
    site.handler = (_, { label }) => label === 'failing' && Promise.reject(new Error('No.'));
    const id = await push(site, 'failing', { track: true, maxAttempts: 1 });
    for (const uniqueKey of 'abcd') await push(site, 'other', { uniqueKey, track: true });
    site.process(undefined, { history: { maxCount: 1 } }).start();
    await sleep(6_000);
    expect([await site.stateOf(id), (await site.queue.find('k'))?.id]).toEqual(['failed', id]);
  });

  it('holds the key of a member that its batch retries', async () => {
    const site = await open();
    site.handler = () => Promise.reject(new Error('No.'));
    const batch = await site.queue.batch([{ job: job('member'), uniqueKey: 'k', maxAttempts: 1 }]);
    await site.runAll();
    await sleep(100);
    await batch.retry();
    expect(await push(site, 'duplicate')).toBeNull();
  });
});

describe('on a backend with unique keys', () => {
  it('does not run a replaced job that is redelivered before any timer has removed it', async () => {
    const site = await openSite();
    await push(site, 'old', { maxAttempts: 3 });
    await site.servers.jobs.reserve(['default'], 1);
    // The producer dies when the record has the replacement.
    await new Promise<void>((died) => {
      const doomed = site.process((name, call, args) =>
        writesKey(name, args) ? call().then(() => (died(), never)) : call(),
      );
      void push(doomed, 'new', REPLACE);
    });
    site.jump(11);
    await site.main.worker().processNext(1);
    expect(await site.runAll()).toEqual(['new']);
  });

  it('ends a reschedule() of a replacement whose push failed, while another job has the key', async () => {
    const site = await openSite();
    const id = await push(site.process(refusesStore), 'new', REPLACE);
    // A released producer asks only the backend.
    Object.assign(site.main.connection, { keys: null });
    const old = await startOld(site);
    const hasEnded = await endsWithin(8_000, site.queue.job(id).reschedule({ delaySeconds: 60 }));
    await old.end();
    expect(hasEnded).toBe(true);
  });
});

describe('on a backend without unique keys', () => {
  it.for(['replace', 'cancel', 'clear'])(
    'ends the batch of a member whose push failed, after a %s',
    async (action) => {
      const site = await openSite(BROKER);
      const { id } = await site.process(refusesStore).queue.batch([{ job: job('member'), uniqueKey: 'k' }]);
      if (action === 'replace') await push(site, 'new', REPLACE);
      else if (action === 'cancel') await (await site.queue.find('k'))?.cancel();
      else await new ClearableQueue(site.queue).clear('default');
      await site.skip(60);
      expect(await site.runAll()).not.toContain('member');
      expect(await site.queue.batch(id).status()).toMatchObject({ cancelled: 1, pending: 0 });
    },
  );

  it.for([{}, { state: 'ready' }])(
    'ends the batch of a member that is cleared with %j, and runs its callback',
    async (filter) => {
      const site = await openSite(BROKER);
      const batch = await site.queue.batch([{ job: job('member'), uniqueKey: 'k' }], {
        onFinish: job('callback'),
      });
      await new ClearableQueue(site.queue).clear('default', filter);
      expect([await site.runAll(), await batch.status()]).toMatchObject([
        ['callback'],
        { cancelled: 1, pending: 0 },
      ]);
    },
  );

  it('fails the batch of a rejected member, although the first report was refused', async () => {
    const site = await openSite(BROKER);
    const { id, ids } = await site
      .process(refusesStore)
      .queue.batch([{ job: job(), uniqueKey: 'k', track: true }]);
    const error = new InvalidQueueArgumentException('Too large.');
    const worker = site.process(async (name, call, [writes]) => {
      if (name === 'store') return [{ status: 'refused', error }];
      if (name === 'state.write' && writes[0].name.startsWith('kinetis:batch:'))
        throw new ServerRefused('Down.');
      return call();
    });
    site.jump(60);
    await firedBy(worker.connection);
    await site.skip(60);
    expect(await site.queue.batch(id).status()).toMatchObject({ failed: 1, pending: 0 });
    expect(await site.queue.job(ids[0]).status()).toMatchObject({
      error: { name: error.name, message: error.message },
    });
  });

  it('starts the retention of a job that is replaced after a lost reply, and then cleared', async () => {
    const site = await openSite(BROKER);
    const id = await push(site.process(losesReply), 'old', { track: true });
    await push(site, 'new', REPLACE);
    await new ClearableQueue(site.queue).clear('default');
    await site.skip(2 * DAY);
    expect(await site.stateOf(id)).toBeUndefined();
  });

  it('replaces a job that waits out a long delay in the outbox', async () => {
    let skippedMs = 0;
    const clock = { now: () => Date.now() + skippedMs };
    const servers = await memoryOutbox({ ...BROKER, maxPushDelaySeconds: 900 }, { clock });
    const fixture = new OutboxFixture(servers, { stateStore: 'db' });
    await push(fixture, 'old', { delaySeconds: DAY, ...COMMITTED });
    fixture.start();
    await sleep(2_000);
    const found = await fixture.queue.find('k');
    await fixture.queue.job(await push(fixture, 'new', REPLACE)).result();
    skippedMs += DAY * 1_000;
    fixture.start();
    await sleep(2_000);
    expect([found !== null, fixture.begun]).toEqual([true, ['new']]);
  });

  it('runs no copy of an untracked job that was sent twice and then replaced', async () => {
    const site = await openSite(BROKER);
    const unsure = site.process(losesReply);
    await push(unsure, 'old');
    await site.skip(6);
    await push(site, 'new', REPLACE);
    await site.main.worker().processNext(1);
    await site.skip(1);
    expect(await site.runAll()).toEqual(['new']);
  });

  it('frees the key of a job that is pushed while its queue is cleared', async () => {
    const site = await openSite(BROKER);
    const pushOld = () => push(site, 'old');
    await new ClearableQueue(site.process(before((name) => name === 'clear', pushOld)).queue).clear(
      'default',
    );
    await push(site, 'new');
    expect(await site.runAll()).toHaveLength(1);
  });

  it('does not repeat the push of a cleared job that has left the history', async () => {
    const site = await openSite(BROKER);
    const refused = [{ status: 'refused', error: new ServerRefused('Busy.') }];
    await push(
      site.process(async (name, call) => (name === 'store' ? refused : call())),
      'a',
      { track: true },
    );
    await new ClearableQueue(site.queue).clear('default');
    await site.admin.history.clear({ queue: 'default' });
    await site.skip(6);
    expect(await site.runAll()).toEqual([]);
  });

  it('can delete the status of a cleared job', async () => {
    const site = await openSite(BROKER);
    const id = await push(site, 'a', { track: true });
    await new ClearableQueue(site.queue).clear('default');
    await site.skip(3_600);
    await site.admin.history.clear({ queue: 'default' });
    expect(await site.stateOf(id)).toBeUndefined();
  });

  it('keeps to a new time that reschedule() has accepted while a worker put the job off', async () => {
    const site = await openSite(BROKER);
    const id = await push(site, 'a', { track: true });
    await site.queue.job(id).reschedule({ delaySeconds: 600 });
    const process = site.process(before(writesKey, () => site.runAll()));
    const isMoved = await process.queue
      .job(id)
      .reschedule({ delaySeconds: 1 })
      .catch(() => false);
    await site.skip(2);
    expect(await site.runAll()).toEqual(isMoved ? ['a'] : []);
  });

  it('leaves no status of an untracked job that ended while its push was slow', async () => {
    const site = await openSite(BROKER);
    const finish = () => site.skip(6).then(async () => (await site.runAll(), site.skip(1)));
    const id = await push(site.process(before(readsStatus, finish)), 'a');
    expect([site.runs, await site.stateOf(id)]).toEqual([['a'], undefined]);
  });
});
