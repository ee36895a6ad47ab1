// @module-tag no-server
import { expect, onTestFinished, test, vi } from 'vitest';
import {
  DecodingDefectException,
  OutcomeUnknown,
  ServerRefused,
  UnserializableJobException,
} from '../../lib/contract/index.js';
import type { OpenedStore } from '../../lib/testing.js';
import { rabbitmqHarness } from '../support/limited/limited-harness.js';
import { eventually } from '../support/eventually.js';
import { msUntil, useVirtualTime } from '../support/time.js';
import { LabelledJob, WorkerFixture } from '../support/worker/worker-fixture.js';

useVirtualTime();

/** A store where nothing but its channel ends a delivery, and that stores follow-ups before the ack. */
async function open(): Promise<{ store: OpenedStore; fixture: WorkerFixture<OpenedStore['backend']> }> {
  const store = await rabbitmqHarness().open({ leaseSeconds: 600 });
  onTestFinished(() => store.close());
  return { store, fixture: new WorkerFixture(store.backend) };
}

test('a job whose follow-up could not be stored comes again, although its worker stays connected', async () => {
  const { store, fixture } = await open();
  await fixture.queue.chain([new LabelledJob('first'), new LabelledJob('second')]);
  const unknown = [{ status: 'unknown', error: new OutcomeUnknown('no answer') }] as const;
  vi.spyOn(store.backend, 'store').mockResolvedValueOnce(unknown).mockResolvedValueOnce(unknown);
  const worker = fixture.worker();
  const run = worker.run();
  await eventually('the whole chain', () => fixture.begun.includes('second'));
  worker.stop();
  expect(await run).toMatchObject({ exitCode: 0 });
  expect(fixture.begun).toEqual(['first', 'first', 'second']);
  expect(fixture.logged('job.settlement-unknown')).toHaveLength(1);
  expect(await fixture.queue.size('default')).toBe(0);
});

test.each([
  { status: 'unknown', error: new OutcomeUnknown('no answer') },
  { status: 'refused', error: new ServerRefused('not now') },
] as const)('a job does not run again when the store of its follow-up is $status once', async (outcome) => {
  const { store, fixture } = await open();
  await fixture.queue.chain([new LabelledJob('first'), new LabelledJob('second')]);
  vi.spyOn(store.backend, 'store').mockResolvedValueOnce([outcome]);
  await fixture.worker({ maxJobs: 2 }).run();
  expect(fixture.begun).toEqual(['first', 'second']);
});

test('a follow-up that is too large for its queue fails the job, and the worker goes on', async () => {
  const { store, fixture } = await open();
  await fixture.queue.chain([new LabelledJob('first'), new LabelledJob('second')]);
  await fixture.push('other');
  const error = new UnserializableJobException('too large');
  vi.spyOn(store.backend, 'store').mockResolvedValueOnce([{ status: 'refused', error }]);
  expect(await fixture.worker({ maxJobs: 2 }).run()).toMatchObject({ exitCode: 0 });
  expect(fixture.begun).toEqual(['first', 'other']);
  expect(fixture.logged('job.failed')).toMatchObject([{ cause: 'fatal' }]);
  expect(await fixture.queue.size('default')).toBe(0);
});

test('a job that cannot be settled is held for a while before it is requeued', async () => {
  const { store, fixture } = await open();
  await fixture.push('a', { maxAttempts: 1 });
  fixture.handler = () => Promise.reject(new Error('no'));
  const settle = store.backend.settle.bind(store.backend);
  vi.spyOn(store.backend, 'settle').mockImplementation(async (settlements) =>
    settlements[0].operation === 'fail'
      ? [{ status: 'refused', error: new ServerRefused('down') }]
      : settle(settlements),
  );
  expect(await msUntil(fixture.worker().processNext(1))).toBeGreaterThanOrEqual(30_000);
  expect(await fixture.queue.size('default')).toBe(1);
});

test('an item that an internal error of the decoder met is back, although its worker stays connected', async () => {
  const { store, fixture } = await open();
  await fixture.push('a');
  const deliver = store.backend.reserve.bind(store.backend);
  vi.spyOn(store.backend, 'reserve').mockImplementationOnce(async (...args) =>
    (await deliver(...args)).map((item) => ({
      ...item,
      get header(): never {
        throw new RangeError('a defect of the decoder');
      },
    })),
  );
  await expect(fixture.worker().processNext(1)).rejects.toBeInstanceOf(DecodingDefectException);
  expect(await fixture.worker().processNext(1)).toBe(true);
  expect(fixture.begun).toEqual(['a']);
});
