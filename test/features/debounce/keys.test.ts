// @module-tag no-server
import { expect, it, onTestFinished } from 'vitest';
import { DeferJobException, FailJobException } from '../../../lib/contract/index.js';
import { Job } from '../../../lib/jobs/index.js';
import { FeatureFixture, firedBy, memoryServers } from '../../support/feature-fixture.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';

class ChildJob extends LabelledJob {}
Job({ args: ['label', 'secret'], backoff: 0 })(ChildJob);

class OtherJob {
  constructor(readonly label: string) {}

  handle(): void {}
}
Job({ args: ['label'] })(OtherJob);

async function open() {
  const clock = { ms: Date.now(), now: () => clock.ms };
  const fixture = new FeatureFixture(await memoryServers({ clock }), {
    jobs: [LabelledJob, ChildJob, OtherJob],
  });
  onTestFinished(() => fixture.stop());
  const push = (job: LabelledJob | OtherJob, key = 'order-41') =>
    fixture.queue.push(job, { debounce: { key, seconds: 1 } });
  const fire = (): Promise<string[]> => {
    clock.ms += 1_000;
    return firedBy(fixture.connection);
  };
  const drain = async (): Promise<void> => {
    while ((await fixture.queue.counts()).ready > 0) await fixture.worker().processNext(1);
  };
  return { fixture, push, fire, drain };
}

const CLASH = { code: 'INVALID_QUEUE_ARGUMENT' };

it('keeps keys apart that differ only in a lone surrogate', async () => {
  const { push, fire } = await open();
  for (const key of ['k\ud800', 'k\ud801', 'k\ufffd']) await push(new LabelledJob('a'), key);
  expect(await fire()).toHaveLength(3);
});

it('rejects a push of another class while a job waits, is queued or runs, but not after its end', async () => {
  const { fixture, push, fire, drain } = await open();
  const errors: unknown[] = [];
  const pushOther = () => push(new OtherJob('other')).catch((error: unknown) => errors.push(error));
  fixture.handler = (_, { label }) => label === 'a' && pushOther();
  await push(new LabelledJob('a'));
  await pushOther().then(fire).then(pushOther).then(drain);
  expect(errors).toMatchObject([CLASH, CLASH, CLASH]);
  await pushOther().then(fire).then(drain);
  expect(fixture.begun).toEqual(['a', 'other']);
});

it('rejects only the other class among simultaneous pushes', async () => {
  const { fixture, push, fire, drain } = await open();
  const jobs = [new LabelledJob('a'), new OtherJob('b'), new ChildJob('c'), new OtherJob('d')];
  const results = await Promise.allSettled(jobs.map((job) => push(job)));
  const [accepted, rejected] = [{ status: 'fulfilled' }, { reason: CLASH }];
  expect(results).toMatchObject([accepted, rejected, accepted, rejected]);
  await fire().then(drain);
  expect(fixture.begun).toEqual(['c']);
});

it('fails a job that would cancel a retried job of another class', async () => {
  const { fixture, push, fire, drain } = await open();
  fixture.handler = () => {
    throw fixture.begun.length === 1 ? new FailJobException('No.') : new DeferJobException(60);
  };
  const retried = (await push(new LabelledJob('a'))) as string;
  await fire().then(drain);
  const id = await push(new OtherJob('b'));
  await fixture.admin.failed.retry(retried);
  await drain().then(fire).then(drain);
  expect((await fixture.admin.failed.list()).jobs).toMatchObject([{ id, failure: { cause: 'fatal' } }]);
  expect(await fixture.queue.job(retried).status()).toMatchObject({ state: 'waiting' });
});
