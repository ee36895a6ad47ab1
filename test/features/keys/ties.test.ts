// @module-tag no-server
// Calls on one key that overlap, without any failure.
import { describe, expect, it } from 'vitest';
import { endsWithin } from '../../../lib/internal/deadline.js';
import { sleep } from '../../../lib/internal/time.js';
import { deferred, eventually } from '../../support/eventually.js';
import { type CrashPoint, forEachCrashPoint, freezing, freezingAt } from '../../support/crash-points.js';
import { job, openSite } from '../../support/site.js';
import { useVirtualTime } from '../../support/time.js';
import { BROKER, Order, shop } from '../steps/support.js';
import { LIMITS } from './database.js';

useVirtualTime();

const KEYED = { uniqueKey: 'k' };
const REPLACE = { ...KEYED, onDuplicate: 'replace' } as const;

const atEachCall = (scenario: (crash: CrashPoint) => Promise<void>) =>
  forEachCrashPoint(scenario, { atReads: true });

describe('two pushes while a cancelled holder leaves its queue', () => {
  it.for([
    ['before', 'no group'],
    ['after', 'no group'],
    ['after', 'an ordered group'],
  ])('accept one job, if the holder was cancelled %s its key had a record (%s)', ([when, group]) =>
    atEachCall(async (crash) => {
      const site = await openSite();
      const id = await site.queue.push(job('old'), { ...KEYED, track: true });
      const [held] = when === 'before' ? await site.servers.jobs.reserve(['default'], 1) : [];
      const acking = deferred();
      let isAcking = false;
      const holdAck = async (name, call) =>
        name === 'settle' ? ((isAcking = true), acking.promise.then(call)) : call();
      site.handler = (_, { label }) => label === 'old' && site.queue.job(id).cancel();
      const running = held ? site.queue.job(id).cancel() : site.process(holdAck).worker().processNext(1);
      await (held ? running : eventually('the ack', () => isAcking));

      const { intercept, thaw } = freezing(crash);
      const { queue } = site.process(intercept, { keepsStore: true, limits: { default: LIMITS.ordered } });
      const first = queue.push(job('first'), group === 'no group' ? KEYED : { ...KEYED, group: 'g' });
      await crash.run(() => first);
      acking.resolve();
      await (held
        ? site.servers.jobs.settle([{ operation: 'ack', receipt: held.receipt, followUps: [] }])
        : running);
      const second = await site.queue.push(job('second'), KEYED);
      thaw();
      expect([await first, second].filter((each) => each !== null)).toHaveLength(1);
      await site.skip(10);
      expect((await site.runAll()).filter((label) => label !== 'old')).toEqual([second ? 'second' : 'first']);
    }),
  );

  it('accept one job, if one is part of a large call that has had conflicts', () =>
    atEachCall(async (crash) => {
      const site = await openSite();
      const id = await site.queue.push(job('old'), { ...KEYED, track: true });
      const [{ receipt }] = await site.servers.jobs.reserve(['default'], 1);
      await site.queue.job(id).cancel();

      const bulk = freezing(crash);
      let conflicts = 0;
      const conflicting = async (name, call, args) =>
        name === 'commit' && (conflicts += 1) <= 2
          ? { status: 'conflict' }
          : bulk.intercept(name, call, args);
      const entries = ['k', 'other'].map((uniqueKey) => ({ job: job(), uniqueKey }));
      const first = site.process(conflicting, { keepsStore: true }).queue.pushMany(entries);
      await crash.run(() => first);
      let lookups = 0;
      const single = freezingAt((name) => name === 'commit' && lookups > 1);
      const counting = (name, call, args) => (
        (lookups += Number(name === 'findByKey')),
        single.intercept(name, call, args)
      );
      const second = site.process(counting, { keepsStore: true }).queue.push(job(), KEYED);
      await Promise.race([second, single.frozen]);
      await site.servers.jobs.settle([{ operation: 'ack', receipt, followUps: [] }]);
      bulk.thaw();
      const [firstId] = await first;
      single.thaw();
      expect([firstId, await second].filter((each) => each !== null)).toHaveLength(1);
    }));
});

it('a replacement in an ordered group removes the old job, even if it is cancelled during its push', () =>
  atEachCall(async (crash) => {
    const site = await openSite();
    const options = { queue: 'ordered', group: 'g' };
    const { queue } = site.process(undefined, { limits: LIMITS });
    await queue.push(job('old'), { ...options, ...KEYED });
    await sleep(1);
    const { intercept, thaw } = freezing(crash);
    const pushing = site
      .process(intercept, { limits: LIMITS })
      .queue.push(job('new'), { ...options, ...REPLACE });
    await crash.run(() => pushing);
    const { jobs } = await site.servers.jobs.listJobs({ queue: 'ordered', state: 'ready', limit: 2 });
    const placed = jobs.find(({ body }) => String(body).includes('new'));
    const isCancelled = placed !== undefined && (await queue.job(placed.id).cancel());
    thaw();
    await pushing;
    expect(await queue.size('ordered')).toBe(isCancelled ? 0 : 1);
  }));

describe.for([
  ['a job with steps', {}, (label: string) => new Order(label)],
  ['a job on a broker', BROKER, job],
] as const)('a retry of %s that does not take place', ([, memory, jobOf]) => {
  /** Fails the job "old", whose key is in its record. With `hasDuplicate`, another failed job has lost its key to a push. */
  async function open(hasDuplicate: boolean) {
    const site = await shop(undefined, memory);
    site.code = (steps, label) => steps.sleep('nap', { seconds: 60 }).then(() => site.step(steps, label));
    site.down.add('old').add('other');
    const { id } = await site.push(KEYED, jobOf('old'));
    if (hasDuplicate) await site.push({ uniqueKey: 'other' }, jobOf('other'));
    await site.passEach(61, 3);
    site.down.clear();
    await site.push({ uniqueKey: 'other', delaySeconds: 3_600 }, job('holder'));
    const push = (options) => site.main.queue.push(job('new'), { ...site.here, ...options });
    return { site, id, push };
  }

  /** Runs `rival` just before the call of the backend that `isIt` selects. */
  function processWith(site, isIt: (name: string) => boolean, rival: () => Promise<unknown>) {
    let isDone = false;
    const intercept = async (name, call) => {
      if (!isDone && isIt(name)) await ((isDone = true), rival());
      return call();
    };
    return site.process({ intercept });
  }

  it('does not delay a replacement that arrived during retryAll()', async () => {
    const { site, push } = await open(true);
    const { admin } = processWith(
      site,
      (name) => name === 'findFailed',
      () => push(REPLACE),
    );
    await admin.failed.retryAll(site.here);
    await site.passEach(2, 2);
    expect(site.ran).toEqual(['new']);
  });

  it.for([
    ['retry', false],
    ['retryAll', false],
    ['retryAll', true],
  ] as const)(
    'does not delay a push, if the job is forgotten during %s() (duplicates: %s)',
    async ([call, hasDuplicate]) => {
      const { site, id, push } = await open(hasDuplicate);
      const forget = () => site.admin.failed.forget(id, site.here);
      const { failed } = processWith(site, (name) => /^retry(All)?Failed$/.test(name), forget).admin;
      await (call === 'retry' ? failed.retry(id, site.here) : failed.retryAll(site.here));
      expect(await endsWithin(200, push(KEYED))).toBe(true);
    },
  );
});
