// An untracked job has no status in which a replacement could mark it. It must stay replaced if that replacement is cancelled.
import { describe, expect, it, onTestFinished } from 'vitest';
import { FailJobException } from '../../../lib/contract/index.js';
import { FeatureFixture, type Interceptor } from '../../support/feature-fixture.js';
import { job } from '../../support/site.js';
import { describeOnEachStore, LEASE_SECONDS, type OpenStore } from '../groups/stores.js';
import { LIMITS } from './database.js';

function cases(openStore: OpenStore, where: { queue: string; group?: string }): void {
  /** Pushes the job "old", whose attempts fail. `intercept` sees the requests of its worker. */
  async function open(intercept?: Interceptor) {
    const { backend, advance } = await openStore(LIMITS);
    const servers = { jobs: backend, state: backend };
    const producer = new FeatureFixture(servers, { limits: LIMITS });
    const main = new FeatureFixture(servers, { limits: LIMITS, intercept });
    onTestFinished(async () => void (await Promise.all([producer.stop(), main.stop()])));
    const push = (label: string, options = {}) =>
      producer.queue.push(job(label), { ...where, uniqueKey: 'k', ...options });
    const id = await push('old', { maxAttempts: 2 });
    const fail = () => Promise.reject(new Error('No.'));
    main.handler = fail;
    const runNext = () => main.worker({ queues: [where.queue] }).processNext(1, [where.queue]);
    async function replaceAndCancel() {
      await push('new', { onDuplicate: 'replace' });
      expect(await (await producer.queue.find('k', { queue: where.queue }))?.cancel()).toBe(true);
    }
    async function runAll() {
      while ((await servers.jobs.count(where.queue)).ready > 0) await runNext();
      return main.begun;
    }
    async function failWhileReplaced(error = new Error('No.')) {
      main.handler = async () => {
        main.handler = fail;
        await replaceAndCancel();
        throw error;
      };
      await runNext();
    }
    return {
      id,
      backend,
      advance,
      main,
      producer,
      push,
      runNext,
      runAll,
      replaceAndCancel,
      failWhileReplaced,
    };
  }

  /** Lets `around` make the first settlement. */
  function atRelease(
    around: (call: () => Promise<unknown>, settlement: any) => Promise<unknown>,
  ): Interceptor {
    let isDone = false;
    return (name, call, [settlements]: any[]) =>
      name === 'settle' && !isDone ? ((isDone = true), around(call, settlements[0])) : call();
  }

  it('is not retried if that happens during its attempt', async () => {
    const site = await open();
    await site.failWhileReplaced();
    expect(await site.runAll()).toEqual(['old']);
    expect(site.main.logged('job.cancelled')).toHaveLength(1);
  });

  it('is not retried if that happens just before its release, and it is delivered again at once', async () => {
    const intercept = atRelease(async (release) => {
      await site.replaceAndCancel();
      const outcomes = await release();
      await site.runNext();
      return outcomes;
    });
    const site = await open(intercept);
    expect(await site.runAll()).toEqual(['old']);
  });

  it('frees its key if that happens just before it begins to wait for its retry', async () => {
    const intercept = atRelease(async (release, settlement) => {
      await site.replaceAndCancel();
      settlement.delaySeconds = 600;
      return release();
    });
    const site = await open(intercept);
    await site.runNext();
    expect(await site.push('later', { maxAttempts: 1 })).not.toBeNull();
    expect(await site.runAll()).toEqual(['old', 'later']);
  });

  it('gets all its attempts if it fails for good and an operator retries it', async () => {
    const site = await open();
    await site.failWhileReplaced(new FailJobException('No.'));
    expect(await site.producer.admin.failed.retry(site.id)).toBe('retried');
    expect(await site.runAll()).toEqual(['old', 'old', 'old']);
  });

  it("survives a crash after an operator's retry", async () => {
    const site = await open();
    await site.failWhileReplaced(new FailJobException('No.'));
    await site.producer.admin.failed.retry(site.id);
    expect(await site.backend.reserve([where.queue], 1)).toHaveLength(1);
    await site.advance(LEASE_SECONDS + 1);
    expect(await site.runAll()).toEqual(['old', 'old']);
  });

  it('is not removed by a slow worker after an operator has retried it', async () => {
    const intercept = atRelease(async (release) => {
      const outcomes = await release();
      await site.failWhileReplaced();
      await site.producer.admin.failed.retry(site.id);
      return outcomes;
    });
    const site = await open(intercept);
    expect(await site.runAll()).toEqual(['old', 'old', 'old', 'old']);
  });

  it('gets all its attempts if its batch pushes it again', async () => {
    const site = await open();
    await site.runAll();
    const batch = await site.producer.queue.batch([
      { job: job('member'), ...where, uniqueKey: 'k', maxAttempts: 2 },
    ]);
    await site.failWhileReplaced(new FailJobException('No.'));
    await site.runAll();
    await site.producer.connection.backend.flushFailed();
    expect(await batch.retry()).toBe(1);
    expect(await site.runAll()).toEqual(['old', 'old', 'member', 'member', 'member']);
  });
}

describeOnEachStore('an untracked job whose replacement is cancelled', (openStore) => {
  cases(openStore, { queue: 'default' });
  describe('in an ordered group', () => {
    cases(openStore, { queue: 'ordered', group: 'g' });
  });
});
