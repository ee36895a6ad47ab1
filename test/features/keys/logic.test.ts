// @module-tag no-server
import { describe, expect, it, vi } from 'vitest';
import { ServerRefused } from '../../../lib/contract/index.js';
import { sleep } from '../../../lib/internal/time.js';
import type { PushOptions } from '../../../lib/queue/index.js';
import { forEachCrashPoint } from '../../support/crash-points.js';
import { deferred, eventually } from '../../support/eventually.js';
import type { FeatureFixture } from '../../support/feature-fixture.js';
import { Random } from '../../support/random.js';
import { job, openSite, slow } from '../../support/site.js';
import { msUntil, useVirtualTime } from '../../support/time.js';

useVirtualTime();

const BROKER = { unique: false, browse: false };
const REPLACE = { onDuplicate: 'replace' } as const;
const JOIN = { onDuplicate: 'join', track: true } as const;

const push = ({ queue }: Pick<FeatureFixture, 'queue'>, label: string, options: PushOptions = {}) =>
  queue.push(job(label), { uniqueKey: 'k', ...options }) as Promise<string>;

describe.for([
  ['in the backend', {}],
  ['in the state store', BROKER],
] as const)('with the keys %s', ([, capabilities]) => {
  const open = () => openSite(capabilities);

  it('runs the last replacement at its own time', async () => {
    const site = await open();
    for (const [label, delaySeconds] of [
      ['v1', 10],
      ['v2', 100],
      ['v3', 50],
    ] as const)
      await push(site, label, { ...REPLACE, delaySeconds });
    await site.skip(49);
    expect(await site.runAll()).toEqual([]);
    await site.skip(2);
    expect(await site.runAll()).toEqual(['v3']);
    await site.skip(100);
    expect(await site.runAll()).toEqual(['v3']);
  });

  it.for([true, false])('runs the last replacement once after a running job (tracked: %s)', async (track) => {
    const site = await open();
    const end = deferred();
    site.handler = (_, { label }) => label === 'v1' && end.promise;
    await push(site, 'v1', { track });
    site.process().start({ concurrency: 5 });
    await eventually('v1', () => site.runs.length > 0);
    const [v2, v3] = [await push(site, 'v2', REPLACE), await push(site, 'v3', REPLACE)];
    await sleep(12_000);
    expect([site.runs, await site.stateOf(v2)]).toEqual([['v1'], 'cancelled']);
    end.resolve();
    expect(await msUntil(site.queue.job(v3).result())).toBeLessThan(500);
    expect(site.runs).toEqual(['v1', 'v3']);
  });

  it('does not retry a job that was replaced while it ran', async () => {
    const site = await open();
    let next = '';
    site.handler = async (_, { label }) => {
      if (label !== 'v1') return;
      next = await push(site, 'v2', REPLACE);
      throw new Error('No.');
    };
    const id = await push(site, 'v1', { track: true, maxAttempts: 5 });
    expect(await site.runAll()).toEqual(['v1', 'v2']);
    expect([await site.stateOf(id), await site.stateOf(next)]).toEqual(['cancelled', 'succeeded']);
  });

  it('leaves the old job or the new one after a crash at any call of a replacement', async () => {
    await forEachCrashPoint(async (crash) => {
      const site = await open();
      const old = await push(site, 'old', { track: true, delaySeconds: 30 });
      const id = await crash.run(() => push(site.process(crash.intercept), 'new', REPLACE));
      await site.skip(10);
      await site.skip(30);
      const runs = await site.runAll();
      expect(id === undefined ? [['old'], ['new']] : [['new']]).toContainEqual(runs);
      expect(await site.stateOf(old)).toBe(runs[0] === 'old' ? 'succeeded' : 'cancelled');
      expect(await push(site, 'later')).not.toBeNull();
    });
  });

  it('runs a replacement after a crash at any call of the worker that it waits for', async () => {
    await forEachCrashPoint(async (crash) => {
      const site = await open();
      let id: string | undefined;
      site.handler = async () => void (id ??= await push(site, 'new', REPLACE));
      await push(site, 'old', { track: true, maxAttempts: 3 });
      await crash.run(() => site.process(crash.intercept).worker().processNext(1));
      for (let round = 0; round < 3; round += 1) await site.skip(11).then(() => site.runAll());
      expect([site.runs, await site.stateOf(id)]).toEqual([['old', 'new'], 'succeeded']);
    });
  });

  it.for(['store', 'state.write', 'removeJob'])(
    'keeps a later replacement from one whose %s is slow',
    async (call) => {
      const site = await open();
      await push(site, 'v1', { track: true });
      let writes = 0;
      const isSlow = (name: string) => name === call && (name !== 'state.write' || (writes += 1) > 2);
      const late = push(site.process(slow(7_000, isSlow)), 'v2', REPLACE);
      await sleep(100);
      const id = await push(site, 'v3', { ...REPLACE, delaySeconds: 600 });
      await late;
      await site.skip(10);
      expect(await site.runAll()).toEqual([]);
      expect((await site.queue.find('k'))?.id).toBe(id);
      await site.skip(600);
      expect(await site.runAll()).toEqual(['v3']);
    },
  );

  it('leaves one job of 200 replacements, and cancels the others', async () => {
    const site = await open();
    const processes = [0, 1, 2, 3].map((ms) => site.process(slow(ms, () => true)));
    const ids = await Promise.all(
      Array.from({ length: 200 }, (_, index) => push(processes[index % 4], `v${index}`, REPLACE)),
    );
    await site.skip(10);
    expect(await site.runAll()).toHaveLength(1);
    const states = await Promise.all(ids.map(site.stateOf));
    expect(states.filter((state) => state !== 'cancelled')).toEqual(['succeeded']);
  });

  it.for([1, 2, 3])('never runs two jobs of a key at once, and ends every id (seed %i)', async (seed) => {
    const [site, random] = [await open(), new Random(seed)];
    const jitter = () => site.process(async (_, call) => sleep(random.integer(0, 6)).then(call));
    let [running, most] = [0, 0];
    site.handler = async () => {
      most = Math.max(most, (running += 1));
      await sleep(random.integer(0, 40));
      running -= 1;
    };
    for (const worker of [jitter(), jitter()]) worker.start({ concurrency: 3 });
    const ids = new Set<string | null>();
    const act = async (process: FeatureFixture) => {
      for (let step = 0; step < 30; step += 1) {
        const onDuplicate = random.pick(['drop', 'join', 'replace', null, null] as const);
        if (onDuplicate)
          ids.add(
            await push(process, 'a', { onDuplicate, track: true, delaySeconds: random.pick([0, 0.05]) }),
          );
        else if (random.chance(0.5)) await (await process.queue.find('k'))?.cancel();
        else await (await process.queue.find('k'))?.reschedule({ delaySeconds: 0.02 }).catch(() => undefined);
      }
    };
    await Promise.all([jitter(), jitter(), jitter()].map(act));
    ids.add(await push(site, 'last', REPLACE));
    ids.delete(null);
    const results = [...ids].map((id) =>
      site.queue
        .job(id)
        .result({ timeoutSeconds: 20 })
        .catch(({ code }) => code),
    );
    expect((await Promise.all(results)).filter((code) => code && code !== 'JOB_CANCELLED')).toEqual([]);
    expect([most, site.runs.at(-1)]).toEqual([1, 'last']);
  });

  it('gives a push that joins a result, whenever the holder finishes', async () => {
    for (let finishAt = 0, calls = 1; finishAt < calls; finishAt += 1) {
      const site = await open();
      await push(site, 'old', JOIN);
      calls = 0;
      const joiner = site.process(async (_, call) => (calls++ === finishAt && (await site.runAll()), call()));
      const id = await push(joiner, 'new', JOIN);
      await site.runAll();
      expect(await site.stateOf(id)).toBe('succeeded');
    }
  });

  it.for(['drop', 'join'] as const)('starts a new job for a %s right after result()', async (onDuplicate) => {
    const site = await open();
    const process = site.process(slow(50, (name) => name === 'settle'));
    process.start();
    await process.queue.job(await push(process, 'a', JOIN)).result();
    await push(process, 'b', { onDuplicate });
    await eventually('the second job', () => site.runs.length === 2);
    await sleep(200);
    expect((await site.admin.history.counts('default')).succeeded).toBe(1);
  });

  it('applies the policy of each entry of pushMany()', async () => {
    const site = await open();
    const held = await push(site, 'held');
    const entry = (label: string, uniqueKey: string, onDuplicate?: string) => ({
      job: job(label),
      uniqueKey,
      onDuplicate,
    });
    const ids = await site.queue.pushMany([
      job('plain'),
      entry('dropped', 'k'),
      entry('joined', 'k', 'join'),
      entry('first', 'j', 'join'),
      entry('second', 'j', 'join'),
      entry('v1', 'r', 'replace'),
      entry('v2', 'r', 'replace'),
    ]);
    expect(ids.slice(1, 5)).toEqual([null, held, ids[3], ids[3]]);
    expect((await site.runAll()).toSorted()).toEqual(['first', 'held', 'plain', 'v2']);
    expect(await site.stateOf(ids[5])).toBe('cancelled');
  });

  it('remembers the last job of a key as long as its status, and then stores nothing', async () => {
    const site = await open();
    const id = await push(site, 'a', { track: { retentionSeconds: 60 }, delaySeconds: 5 });
    expect(await site.queue.job(id).cancel()).toBe(true);
    expect(await (await site.queue.find('k'))?.status()).toMatchObject({ id, state: 'cancelled' });
    await push(site, 'b', { track: { retentionSeconds: 60 } });
    await push(site, 'untracked', { uniqueKey: 'other' });
    await site.runAll();
    expect(await site.queue.find('other')).toBeNull();
    await site.skip(61);
    expect(await site.queue.find('k')).toBeNull();
    const { store } = site.main.connection.state('');
    await store.removeExpired(100);
    expect(await store.count('timer:default', 'keys:succeeded:default')).toBe(0);
  });

  it('postpones a ready job, and reschedules no job that has started', async () => {
    const site = await open();
    const handle = site.queue.job(await push(site, 'a', { track: true }));
    expect(await handle.reschedule({ runAt: new Date(Date.now() + 60_000) })).toBe(true);
    site.handler = () => handle.reschedule({ delaySeconds: 1 });
    expect(await site.runAll()).toEqual([]);
    await site.skip(61);
    expect(await site.runAll()).toEqual(['a']);
    expect([await handle.result(), await handle.reschedule({ delaySeconds: 1 })]).toEqual([false, false]);
  });

  it('keeps the status and moves the expiry of a job that is put off for a year', async () => {
    const site = await open();
    const year = 365 * 24 * 3_600;
    const handle = site.queue.job(
      await push(site, 'a', { track: true, delaySeconds: 1, expiresInSeconds: 60 }),
    );
    await handle.reschedule({ delaySeconds: year });
    vi.setSystemTime(Date.now() + year * 1_000 + 1_000);
    expect((await handle.status())?.state).toBe('waiting');
    await site.skip(0);
    expect(await site.runAll()).toEqual(['a']);
  });

  it('frees the key of a job that has expired', async () => {
    const site = await open();
    const id = await push(site, 'a', { track: true, expiresInSeconds: 1 });
    await sleep(1_100);
    expect(await site.runAll()).toEqual([]);
    expect(await (await site.queue.find('k'))?.status()).toMatchObject({
      id,
      state: 'failed',
      attempts: 0,
      startedAt: null,
    });
    expect(await push(site, 'b')).not.toBeNull();
  });

  it('counts a member of a batch that is replaced as cancelled', async () => {
    const site = await open();
    const batch = await site.queue.batch([{ job: job('member'), uniqueKey: 'k', delaySeconds: 60 }]);
    await push(site, 'new', REPLACE);
    await site.skip(61);
    expect(await site.runAll()).toEqual(['new']);
    expect(await batch.status()).toMatchObject({ pending: 0, cancelled: 1 });
  });

  it('tells keys apart that differ only in a lone surrogate', async () => {
    const site = await open();
    for (const uniqueKey of ['a\ud800', 'a\ud801', 'a\ufffd']) {
      const id = await push(site, 'a', { uniqueKey });
      expect((await site.queue.find(uniqueKey))?.id).toBe(id);
    }
  });
});

describe('on a backend without unique keys', () => {
  it('frees the key of a purged job after its expiry, and never runs a late job alongside the new one', async () => {
    const site = await openSite(BROKER);
    const process = site.process(undefined, { uniqueKeyExpirySeconds: 100 });
    await push(process, 'late');
    await site.skip(99);
    expect(await push(process, 'dropped')).toBeNull();
    await site.skip(2);
    expect(await process.queue.find('k')).toBeNull();
    expect(await push(process, 'new')).not.toBeNull();
    const log: string[] = [];
    site.handler = async (_, { label }) => (log.push(label), await sleep(3_000), log.push(label));
    process.start({ concurrency: 2 });
    await eventually('both jobs', () => log.length === 4);
    expect([log[0], log[2]]).toEqual([log[1], log[3]]);
  });

  it('pushes a job later if the broker is down, because others may have joined it', async () => {
    const site = await openSite(BROKER);
    const error = new ServerRefused('Down.');
    const process = site.process(async (name, call) =>
      name === 'store' ? [{ status: 'refused', error }] : call(),
    );
    expect(await push(site, 'b', JOIN).then(() => push(process, 'a', REPLACE))).toBe(
      await push(site, 'c', JOIN),
    );
    await site.skip(6);
    expect(await site.runAll()).toEqual(['a']);
  });

  it('throws and frees the key if the broker rejects the job for good', async () => {
    const site = await openSite(BROKER);
    const error = new Error('Too large.');
    const process = site.process(async (name, call) =>
      name === 'store' ? [{ status: 'refused', error }] : call(),
    );
    await expect(push(process, 'a')).rejects.toBe(error);
    expect(await push(site, 'b')).not.toBeNull();
  });

  it('refuses to reschedule what the broker cannot deliver in time', async () => {
    const site = await openSite(BROKER);
    const refused = { code: 'QUEUE_NOT_ADMINISTRABLE' };
    const keyed = site.queue.job(await push(site, 'a', { track: true }));
    await keyed.reschedule({ delaySeconds: 60 });
    await site.runAll();
    await expect(keyed.reschedule({ delaySeconds: 0 })).rejects.toMatchObject(refused);
    const plain = site.queue.job(await site.queue.push(job(), { track: true, delaySeconds: 60 }));
    await expect(plain.reschedule({ delaySeconds: 0 })).rejects.toMatchObject(refused);
  });
});

it('only reads the state store for a keyed job that is not tracked', async () => {
  const site = await openSite();
  const calls: string[] = [];
  const process = site.process((name, call) => (calls.push(name), call()));
  await push(process, 'a');
  await process.worker().processNext(1);
  expect(calls.filter((name) => /^(state\.(?!read)|find)/.test(name))).toEqual([]);
});

it('rejects what it cannot honour, and stores nothing', async () => {
  const { queue } = await openSite();
  const keyed = { job: job(), uniqueKey: 'k', ...REPLACE };
  const calls = [
    () => queue.push(job(), REPLACE),
    () => queue.push(job(), { uniqueKey: 'k', onDuplicate: 'keep' }),
    () => queue.push(job(), { uniqueKey: 'k', debounce: { key: 'k', seconds: 1 }, ...JOIN }),
    () => queue.chain([keyed]),
    () => queue.batch([keyed]),
    () => queue.find(''),
    () => queue.find('k', { queues: 'a' }),
    () => queue.find('k', Date),
    () => queue.job('0'.repeat(32)).reschedule({}),
    () => queue.job('0'.repeat(32)).reschedule({ runAt: new Date(), delaySeconds: 1 }),
  ];
  for (const call of calls) await expect(call()).rejects.toMatchObject({ code: 'INVALID_QUEUE_ARGUMENT' });
  const large = queue.push(job('x'.repeat(300_000)), { uniqueKey: 'k', ...REPLACE });
  await expect(large).rejects.toMatchObject({ code: 'UNSERIALIZABLE_JOB' });
  expect(await queue.size()).toBe(0);
  const [, later] = await queue.chain([job(), job()], { track: true });
  await expect(queue.job(later).reschedule({ delaySeconds: 1 })).rejects.toMatchObject({
    code: 'QUEUE_NOT_ADMINISTRABLE',
  });
});
