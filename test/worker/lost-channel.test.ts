// @module-tag no-server
import { expect, test } from 'vitest';
import { encodeBody, LeaseLostException, newHeader } from '../../lib/contract/index.js';
import { JobSettlementLost, JobStarted, JobSucceeded } from '../../lib/events/index.js';
import { WorkerFixture } from '../support/worker/worker-fixture.js';

const EVENTS = [JobStarted, JobSucceeded, JobSettlementLost];

/** A fixture whose next reserve hands out one delivery that came by a channel. */
function deliveredBy(channel: AbortSignal): WorkerFixture {
  const fixture = new WorkerFixture();
  fixture.backend.extraItems.push({
    queue: 'default',
    receipt: { entry: { state: 'gone' }, serial: 1 },
    header: newHeader({ leaseSeconds: null, priority: 0, uniqueKey: null }),
    body: encodeBody({
      id: 'a'.repeat(32),
      pushedAt: new Date().toISOString(),
      class: 'LabelledJob',
      args: { label: 'a', secret: 'b' },
      maxAttempts: null,
      metadata: {},
      chain: [],
    }),
    leaseSeconds: null,
    lost: channel,
  });
  return fixture;
}

test('the signal of a delivery aborts when the channel that it arrived through is closed', async () => {
  const channel = new AbortController();
  const fixture = deliveredBy(channel.signal);
  let reason: unknown;
  fixture.handler = (delivery) => {
    channel.abort(new Error('connection reset'));
    reason = delivery.signal.reason;
  };
  await fixture.worker({}, EVENTS).processNext(1);
  expect(reason).toBeInstanceOf(LeaseLostException);
  expect(reason).toMatchObject({ cause: { message: 'connection reset' } });
  expect(fixture.eventNames).toEqual(['JobStarted', 'JobSettlementLost']);
});

test('so does a signal that the handler took before', async () => {
  const channel = new AbortController();
  const fixture = deliveredBy(channel.signal);
  let reason: unknown;
  fixture.handler = ({ signal }) => {
    channel.abort(new Error('connection reset'));
    reason = signal.reason;
  };
  await fixture.worker({}, EVENTS).processNext(1);
  expect(reason).toBeInstanceOf(LeaseLostException);
});

test('a delivery that was lost before it began is not run, and is reported as lost', async () => {
  const channel = new AbortController();
  channel.abort(new Error('connection reset'));
  const fixture = deliveredBy(channel.signal);
  await fixture.worker({}, EVENTS).processNext(1);
  expect(fixture.begun).toEqual([]);
  expect(fixture.backend.settlements).toEqual([]);
  expect(fixture.eventNames).toEqual(['JobSettlementLost']);
});

test('a channel that outlives many deliveries keeps none of their listeners', async () => {
  const channel = new AbortController();
  let listeners = 0;
  const add = channel.signal.addEventListener.bind(channel.signal);
  const remove = channel.signal.removeEventListener.bind(channel.signal);
  channel.signal.addEventListener = (...args: Parameters<typeof add>) => {
    listeners += 1;
    add(...args);
  };
  channel.signal.removeEventListener = (...args: Parameters<typeof remove>) => {
    listeners -= 1;
    remove(...args);
  };
  const fixture = deliveredBy(channel.signal);
  const meanwhile: number[] = [];
  fixture.handler = (delivery) => {
    meanwhile.push(listeners);
    delivery.signal.throwIfAborted();
    meanwhile.push(listeners);
  };
  await fixture.worker({}, EVENTS).processNext(1);
  expect(meanwhile).toEqual([0, 1]);
  expect(listeners).toBe(0);
});
