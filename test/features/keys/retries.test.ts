// @module-tag no-server
// @module-tag release
// The tests repeat their calls in many orders.
import { describe, expect, it } from 'vitest';
import { endsWithin } from '../../../lib/internal/deadline.js';
import { type CrashPoint, forEachCrashPoint, freezing } from '../../support/crash-points.js';
import { job } from '../../support/site.js';
import { useVirtualTime } from '../../support/time.js';
import { BROKER, Order, shop } from '../steps/support.js';

useVirtualTime();

const KEYED = { uniqueKey: 'k' };
const atEachCall = (scenario: (crash: CrashPoint) => Promise<void>) =>
  forEachCrashPoint(scenario, { atReads: true });

describe.for([
  ['a job with steps', {}, (label: string) => new Order(label)],
  ['an untracked job on a broker', BROKER, job],
] as const)('the retry of %s', ([, memory, jobOf]) => {
  /** Fails the job "old". Its message has no key in the backend, because it has slept or is on a broker. */
  async function open() {
    const site = await shop(undefined, memory);
    site.code = (steps, label) => steps.sleep('nap', { seconds: 60 }).then(() => site.step(steps, label));
    const fail = async (label: string) => {
      site.down.add(label);
      const { id } = await site.push(KEYED, jobOf(label));
      await site.passEach(61, 3);
      site.down.clear();
      return id;
    };
    const id = await fail('old');
    const push = (options = {}) => site.main.queue.push(job('new'), { ...site.here, ...KEYED, ...options });
    const retries = {
      retry: async ({ failed }) => (await failed.retry(id, site.here)) === 'retried',
      retryAll: async ({ failed }) => (await failed.retryAll(site.here)).retried === 1,
    };
    /** Freezes a retry, and lets a rival get as far as it can. Returns both replies. */
    async function race<T>(crash: CrashPoint, call: keyof typeof retries, rival: () => Promise<T>) {
      const { intercept, thaw } = freezing(crash);
      const retrying = retries[call](site.process({ intercept }).admin);
      await crash.run(() => retrying);
      const competing = rival();
      await endsWithin(200, competing);
      thaw();
      return Promise.all([retrying, competing]);
    }
    return { site, id, fail, push, race };
  }

  it.for([
    ['retry', 'drop'],
    ['retryAll', 'join'],
  ] as const)('gives the key to either %s() or a push with %s', ([call, onDuplicate]) =>
    atEachCall(async (crash) => {
      const { site, id, push, race } = await open();
      const [isRetried, pushed] = await race(crash, call, () => push({ onDuplicate }));
      expect(pushed === (onDuplicate === 'join' ? id : null)).toBe(isRetried);
      expect((await site.main.queue.find('k', site.here))?.id).toBe(isRetried ? id : pushed);
      await site.drain();
      expect(site.ran).toEqual([isRetried ? 'old' : 'new']);
      expect(await endsWithin(200, push())).toBe(true);
    }),
  );

  it('is replaced by a push that overlaps it', () =>
    atEachCall(async (crash) => {
      const { site, push, race } = await open();
      await race(crash, 'retry', () => push({ onDuplicate: 'replace' }));
      await site.passEach(2, 3);
      expect(site.ran).toEqual(['new']);
    }));

  it('does not share the key with the retry of another job', () =>
    atEachCall(async (crash) => {
      const { site, fail, race } = await open();
      const other = await fail('other');
      const [isRetried, outcome] = await race(crash, 'retry', () =>
        site.admin.failed.retry(other, site.here),
      );
      expect(outcome).toBe(isRetried ? 'duplicate' : 'retried');
    }));

  it('loses no push if it crashes', () =>
    forEachCrashPoint(async (crash) => {
      const { site, id, push } = await open();
      await crash.run(() => site.process({ intercept: crash.intercept }).admin.failed.retry(id, site.here));
      const pushing = push();
      await endsWithin(200, pushing);
      await site.pass(10);
      const pushed = await pushing;
      await site.drain();
      expect(site.ran).toContain(pushed === null ? 'old' : 'new');
    }));
});
