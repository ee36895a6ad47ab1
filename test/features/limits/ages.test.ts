import { randomBytes } from 'node:crypto';
import { expect, it, onTestFinished } from 'vitest';
import { hasGroups } from '../../../lib/contract/index.js';
import { Limits } from '../../../lib/features/limits/index.js';
import { eventually } from '../../support/eventually.js';
import { FeatureFixture } from '../../support/feature-fixture.js';
import { describeOnEachSite } from '../../support/feature-sites.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';

const ROUNDING_MS = 3;

describeOnEachSite('the time of a pause or an override', (servers) => {
  it('outlasts a repeat and the work of a worker, but not a resume', async () => {
    const queue = `q${randomBytes(6).toString('hex')}`;
    const fixture = new FeatureFixture(servers, { limits: { [queue]: {} } });
    onTestFinished(() => fixture.stop());
    const { admin } = fixture;
    const limits = fixture.connection.feature(Limits);
    const groups = hasGroups(servers.jobs) ? ['paused', 'timed'] : [];
    const holdGroups = async () => {
      await admin.setLimits(queue, { concurrency: 9, rate: { max: 700, perSeconds: 3 } });
      if (groups.length === 0) return;
      await admin.pauseGroup(queue, 'paused');
      await limits.pauseFor('', queue, 'timed', 600);
    };
    const holdAll = async () => {
      await holdGroups();
      await limits.pauseFor('', queue, null, 600);
      if (groups.length > 0) await admin.pause(queue);
    };
    /** A time is late by up to the duration of the read. */
    const read = async () => {
      const start = Date.now();
      const { pauses, override } = await limits.interventions(queue);
      const times = [...pauses, override].map(({ since }) => since.getTime());
      return { times: times.sort((a, b) => a - b), errorMs: Date.now() - start + ROUNDING_MS };
    };

    await holdGroups();
    for (const group of [...groups, undefined])
      await fixture.queue.push(new LabelledJob('a'), { queue, group });
    fixture.start({ queues: [queue] });
    await eventually('the job without a group', () => fixture.begun.length > 0);
    await holdAll();
    const heldAt = Date.now();
    await eventually('an age', async () => Date.now() - Math.max(...(await read()).times) > 100);
    await holdAll();
    const { times, errorMs } = await read();
    expect(times).toHaveLength(groups.length > 0 ? 5 : 2);
    expect(Math.max(...times)).toBeLessThanOrEqual(heldAt + errorMs);

    const resumedAt = Date.now();
    await admin.resetLimits(queue);
    for (const group of groups) await admin.resumeGroup(queue, group);
    if (groups.length > 0) await admin.resume(queue);
    await holdAll();
    // The oldest is the timed pause of the queue, which cannot be resumed.
    expect((await read()).times[1]).toBeGreaterThanOrEqual(resumedAt - ROUNDING_MS);
  });
});
