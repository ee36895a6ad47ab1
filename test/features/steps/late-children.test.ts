// @module-tag no-server
import { describe, expect, it } from 'vitest';
import { FailJobException } from '../../../lib/index.js';
import { forEachCrashPoint, freezing, freezingAt } from '../../support/crash-points.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';
import { childOf, DAY, shop, throwing } from './support.js';

describe('the child that a frozen worker pushes late', () => {
  async function frozenAtPush({ queue = undefined, ...options } = {}) {
    const site = await shop(() => options);
    site.code = (steps) => {
      if (site.down.has('parent')) throw new FailJobException('Down.');
      return steps.job('child', new LabelledJob('child'), { queue: queue ?? site.name });
    };
    const job = await site.push();
    const { intercept, frozen, thaw } = freezingAt(
      (name, args) => name === 'state.write' && JSON.stringify(args).includes('LabelledJob'),
    );
    const slow = site
      .process({ intercept })
      .worker({ queues: [site.name] })
      .processNext(1);
    await frozen;
    return { site, job, pushLate: () => (thaw(), slow) };
  }

  it('does not run after its cancelled parent has left the history', async () => {
    const { site, job, pushLate } = await frozenAtPush({ history: { maxAgeSeconds: 5 } });
    await job.cancel();
    await site.passEach(100, 5);
    expect(await job.status()).toBeNull();
    await pushLate();
    await site.passEach(100, 2);
    expect(site.ran).toEqual([]);
    expect(await site.main.queue.counts(site.name)).toMatchObject({ ready: 0, delayed: 0, failed: 0 });
  });

  it(
    "does not run after days in a backlog, if it arrives during its parent's end",
    { tags: ['release'] },
    async () => {
      await forEachCrashPoint(
        async (crash) => {
          const { site, job, pushLate } = await frozenAtPush({
            history: { maxAgeSeconds: 5 },
            queue: 'backlog',
          });
          await job.cancel();
          site.clock.ms += 100_000;
          const { intercept, thaw } = freezing(crash);
          const ending = site.drain(site.process({ intercept }));
          await crash.run(() => ending);
          await pushLate().then(thaw);
          await ending;
          await site.passEach(DAY, 3);
          await site.work('backlog');
          expect([await job.status(), site.ran]).toEqual([null, []]);
        },
        { atReads: true },
      );
    },
  );

  it("runs once if it arrives at any point of its parent's retry", { tags: ['release'] }, async () => {
    await forEachCrashPoint(async (crash) => {
      const { site, job, pushLate } = await frozenAtPush();
      site.down.add('parent');
      await site.passEach(100, 2);
      site.down.clear();
      await site.admin.failed.retry(job.id, site.here);
      const { intercept, thaw } = freezing(crash);
      const retry = site.drain(site.process({ intercept }));
      await crash.run(() => retry);
      await pushLate();
      thaw();
      await retry;
      await site.passEach(100, 2);
      expect([await site.stateOf(job), site.ran]).toEqual(['succeeded', ['child']]);
    });
  });
});

it('keeps the retry of a child whose push was never recorded, however often its parent is forgotten', async () => {
  await forEachCrashPoint(async ({ intercept, run }) => {
    const site = await shop();
    site.code = (steps) => steps.job('child', new LabelledJob('child'), site.here);
    const job = await site.push();
    await site.dieAfter(/"body".*LabelledJob/, (process) => site.drain(process));
    site.code = throwing(new FailJobException('Down.'));
    site.down.add('child');
    await site.drain().then(() => site.passEach(100, 2));
    site.down.clear();
    expect(await site.admin.failed.retry((await childOf(job)).id, site.here)).toBe('retried');
    await run(() => site.process({ intercept }).admin.steps.forget(job.id));
    await site.admin.steps.forget(job.id);
    await site.drain();
    expect(site.ran).toEqual(['child']);
  });
});
