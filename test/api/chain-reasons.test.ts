import { expect, onTestFinished, test } from 'vitest';
import { stateNameOf } from '../../lib/api/index.js';
import { Tracker } from '../../lib/features/tracking/index.js';
import { FeatureFixture } from '../support/feature-fixture.js';
import { describeOnEachSite } from '../support/feature-sites.js';
import { job, openSite } from '../support/site.js';

const IN_AN_HOUR = { job: job('first'), delaySeconds: 3_600 };

async function explained({ admin }, id: string) {
  const { job: found } = await admin.explain(id);
  return { state: stateNameOf(found), reason: found.reasons[0] };
}

describeOnEachSite('the later job of a chain', (servers) => {
  test('waits for the job before it', async () => {
    const fixture = new FeatureFixture(servers);
    onTestFinished(() => fixture.stop());
    const ids = await fixture.queue.chain([job('a'), job('b'), job('c')], { track: true });
    for (const index of [1, 2])
      expect(await explained(fixture, ids[index])).toMatchObject({
        state: 'blocked',
        reason: { code: 'not-queued', job: { id: ids[index - 1], queue: 'default' } },
      });
  });
});

test.for([true, false])(
  'the delay of an earlier job is not shown as the delay of a later one (browse: %s)',
  { tags: ['no-server'] },
  async (browse) => {
    const site = await openSite({ browse });
    const [first, second] = await site.queue.chain([IN_AN_HOUR, job('second')], { track: true });
    expect((await explained(site, first)).state).toBe('delayed');
    const { state, reason } = await explained(site, second);
    expect([state, reason.message]).toEqual(['blocked', expect.stringContaining(first)]);
    site.jump(3_601);
    await site.main.worker().processNext(1);
    expect((await explained(site, second)).state).toBe('ready');
  },
);

test.for([true, false])(
  'its own delay counts once the earlier job has succeeded (browse: %s)',
  { tags: ['no-server'] },
  async (browse) => {
    const site = await openSite({ browse });
    const [, second] = await site.queue.chain([job('a'), IN_AN_HOUR], { track: true });
    expect((await explained(site, second)).state).toBe('blocked');
    await site.runAll();
    expect((await explained(site, second)).state).toBe('delayed');
  },
);

test('an untracked earlier job is offered only while it can be found', { tags: ['no-server'] }, async () => {
  const site = await openSite();
  const tracked = { job: job('tracked'), track: true };
  const [first, second, third, fourth] = await site.queue.chain([IN_AN_HOUR, tracked, job('c'), tracked]);
  expect((await explained(site, second)).reason.job.id).toBe(first);
  expect((await explained(site, fourth)).reason).toEqual({
    code: 'not-queued',
    message: expect.stringContaining(third),
  });
});

test('a status that does not name the earlier job is blocked too', { tags: ['no-server'] }, async () => {
  const site = await openSite();
  const [, second] = await site.queue.chain([IN_AN_HOUR, job('second')], { track: true });
  const { records } = site.main.connection.feature(Tracker);
  await records.update(second, (record) => ({ ...record, follows: undefined }));
  expect((await explained(site, second)).state).toBe('blocked');
});
