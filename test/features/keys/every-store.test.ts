import { randomBytes } from 'node:crypto';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { ClearableQueue } from '../../../lib/api/index.js';
import type { PushOptions } from '../../../lib/queue/index.js';
import { deferred, eventually, waitFor } from '../../support/eventually.js';
import { FeatureFixture } from '../../support/feature-fixture.js';
import { describeOnEachSite } from '../../support/feature-sites.js';
import { job } from '../../support/site.js';
import { Site, throwing } from '../steps/support.js';

describeOnEachSite('unique keys', (servers, backend) => {
  const fixtures: FeatureFixture[] = [];
  let queue: string;
  let main: FeatureFixture;

  function process(): FeatureFixture {
    fixtures.push(new FeatureFixture(servers));
    return fixtures.at(-1) as FeatureFixture;
  }

  const push = (label: string, options: PushOptions = {}, from = main) =>
    from.queue.push(job(label), { queue, uniqueKey: 'k', ...options }) as Promise<string>;
  const find = () => main.queue.find('k', { queue });
  const start = () => main.start({ queues: [queue], concurrency: 5 });
  const stateOf = async (id: string) => (await main.queue.job(id).status())?.state;

  beforeEach(() => {
    queue = `q${randomBytes(6).toString('hex')}`;
    main = process();
    main.handler = (_, { label }) => label;
  });
  afterEach(() => Promise.all(fixtures.splice(0).map((fixture) => fixture.stop())));

  it('gives 50 processes that join one id, and finds its result after it has finished', async () => {
    const joining = Array.from({ length: 50 }, () =>
      push('a', { track: true, onDuplicate: 'join' }, process()),
    );
    const [id, ...others] = new Set(await Promise.all(joining));
    expect(others).toEqual([]);
    expect(await push('b')).toBeNull();
    start();
    expect(await main.queue.job(id).result()).toBe('a');
    expect(await find()).toMatchObject({ id, isTracked: true });
    expect(await (await find())?.result()).toBe('a');
    expect(await main.queue.job(await push('c', { track: true })).result()).toBe('c');
    expect(main.begun).toEqual(['a', 'c']);
  });

  it('gives the key of an expired job to an untracked one', async () => {
    await push('expired', { expiresInSeconds: 0.01 });
    const id = await waitFor('the key', async () => (await push('next')) ?? undefined);
    expect(await find()).toMatchObject({ id });
  });

  it('runs only the last of three replacements, and moves it to another time', async () => {
    const ids = [await push('v1', { track: true }), await push('v2', { onDuplicate: 'replace' })];
    const runAt = new Date(Date.now() + 3_600_000);
    ids.push(await push('v3', { onDuplicate: 'replace', runAt }));
    expect(await Promise.all(ids.map(stateOf))).toEqual(['cancelled', 'cancelled', 'waiting']);
    const found = await find();
    expect(Math.abs(Number(found?.runAt) - Number(runAt))).toBeLessThan(60_000);
    expect((await main.queue.counts(queue)).delayed).toBe(1);
    start();
    expect(await found?.reschedule({ delaySeconds: 0 })).toBe(true);
    expect(await found?.result()).toBe('v3');
    expect(main.begun).toEqual(['v3']);
  });

  it.for(['join', 'replace'] as const)(
    'lets %s follow a cancelled job that is still running',
    async (onDuplicate) => {
      const cleanUp = deferred();
      const log: string[] = [];
      main.handler = async (_, { label }) =>
        void log.push(label === 'old' ? await cleanUp.promise.then(() => label) : label);
      const old = await push('old', { track: true });
      start();
      await eventually('the first run', () => main.begun.length > 0);
      expect(await (await find())?.cancel()).toBe(true);
      const id = await push('new', { track: true, onDuplicate }, process());
      expect(id).not.toBe(old);
      expect(await push('again', { track: true, onDuplicate: 'join' })).toBe(id);
      expect((await find())?.id).toBe(id);
      cleanUp.resolve();
      await main.queue.job(id).result();
      expect(log).toEqual(['old', 'new']);
    },
  );

  it('inspects, reschedules and removes a job that is not tracked, which frees its key', async () => {
    const id = await push('a', { delaySeconds: 600 });
    const found = await find();
    expect(found).toMatchObject({ id, name: 'LabelledJob', queue, isTracked: false });
    expect(await found?.status()).toMatchObject({ id, state: 'waiting', attempts: 0 });
    await expect(found?.result()).rejects.toMatchObject({ code: 'UNKNOWN_JOB' });
    expect(await found?.reschedule({ delaySeconds: 7_200 })).toBe(true);
    expect(Number((await find())?.runAt) - Date.now()).toBeGreaterThan(7_000_000);
    expect(await found?.cancel()).toBe(true);
    expect([await find(), await found?.status(), await found?.cancel()]).toEqual([null, null, false]);
    expect(await push('b')).not.toBeNull();
    expect(await (await find())?.cancel()).toBe(true);
    start();
    await main.queue.job(await push('c', { track: true })).result();
    expect(main.begun).toEqual(['c']);
  });

  it.runIf(backend !== 'sqs')(
    'drops a push that reads the status of a retried job before it changes',
    async () => {
      const site = new Site(servers);
      const options = { queue: site.name, uniqueKey: 'k' };
      const worker = site.main.worker({ queues: [site.name] });
      site.code = (steps) => steps.waitFor('go').then(throwing(new Error('No.')));
      const old = await site.push(options);
      await worker.processNext(20);
      await old.signal('go');
      await worker.processNext(20);

      const statusRead = deferred();
      const producer = site.process({
        intercept: (_, call, args) =>
          call().finally(() => JSON.stringify(args).includes(old.id) && statusRead.resolve()),
      });
      let pushing;
      const operator = site.process({
        async intercept(name, call) {
          const reply = await call();
          if (name !== 'retryFailed') return reply;
          pushing = producer.queue.push(job('new'), options);
          return statusRead.promise.then(() => reply);
        },
      });
      expect(await operator.admin.failed.retry(old.id, { queue: site.name })).toBe('retried');
      expect(await pushing).toBeNull();
    },
  );

  it.runIf(backend !== 'sqs')('frees the key of a failed job and of a cleared one', async () => {
    main.handler = () => Promise.reject(new Error('No.'));
    const failed = await push('a', { track: true });
    await main.worker().processNext(20, [queue]);
    for (const delaySeconds of [0, 600]) {
      expect(await push('b', { delaySeconds })).not.toBeNull();
      expect(await main.admin.failed.retry(failed, { queue })).toBe('duplicate');
      expect(await main.admin.failed.retryAll({ queue })).toEqual({ retried: 0, duplicates: 1 });
      expect(await new ClearableQueue(main.queue).clear(queue)).toBe(1);
    }
    expect(await main.admin.failed.retry(failed, { queue })).toBe('retried');
    expect(await push('c')).toBeNull();
  });
});
