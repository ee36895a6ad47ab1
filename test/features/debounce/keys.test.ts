import { expect, it, onTestFinished, vi } from 'vitest';
import { Job } from '../../../lib/jobs/index.js';
import { FeatureFixture, firedBy, memoryServers } from '../../support/feature-fixture.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';

class OtherJob extends LabelledJob {}
Job({ args: ['label', 'secret'] })(OtherJob);

async function open() {
  const clock = { ms: Date.now(), now: () => clock.ms };
  const fixture = new FeatureFixture(await memoryServers({ clock }), { jobs: [LabelledJob, OtherJob] });
  onTestFinished(() => fixture.stop());
  const push = (job: LabelledJob, key = 'order-41') =>
    fixture.queue.push(job, { debounce: { key, seconds: 1 } });
  const fire = (): Promise<string[]> => {
    clock.ms += 1_000;
    return firedBy(fixture.connection);
  };
  const drain = async (): Promise<void> => {
    while ((await fixture.queue.counts()).ready > 0) await fixture.worker().processNext(1);
  };
  return { push, fire, drain, warn: vi.spyOn(fixture.connection.reporter, 'warn') };
}

const NAMES_BOTH = [[expect.stringMatching(/LabelledJob.*OtherJob/)]];

it('keeps keys apart that differ only in a lone surrogate', async () => {
  const { push, fire } = await open();
  for (const key of ['k\ud800', 'k\ud801', 'k\ufffd']) await push(new LabelledJob('a'), key);
  expect(await fire()).toHaveLength(3);
});

it('warns once when a job of another class replaces a waiting job', async () => {
  const { push, warn } = await open();
  for (const label of ['a', 'b']) await push(new LabelledJob(label));
  expect(warn).not.toHaveBeenCalled();
  for (const job of [new OtherJob('c'), new LabelledJob('d'), new OtherJob('e')]) await push(job);
  expect(warn.mock.calls).toEqual(NAMES_BOTH);
});

it('warns when the two are pushed at the same time', async () => {
  const { push, warn } = await open();
  await Promise.all([new OtherJob('a'), new LabelledJob('b'), new OtherJob('c')].map((job) => push(job)));
  expect(warn.mock.calls).toEqual(NAMES_BOTH);
});

it('warns when a job of another class cancels a queued job, but not when it follows a finished one', async () => {
  const { push, fire, drain, warn } = await open();
  await push(new OtherJob('a')).then(fire).then(drain);
  await push(new LabelledJob('b')).then(fire);
  await push(new LabelledJob('c')).then(fire);
  expect(warn).not.toHaveBeenCalled();
  await push(new OtherJob('d')).then(fire);
  expect(warn.mock.calls).toEqual(NAMES_BOTH);
});
