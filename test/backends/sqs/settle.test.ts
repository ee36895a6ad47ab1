import { describe, expect, it } from 'vitest';
import type { ReservedItem, Settlement } from '../../../lib/contract/index.js';
import { deferred, eventually, waitFor } from '../../support/eventually.js';
import { manualTimeouts } from '../../support/manual-timeouts.js';
import { isTested } from '../../support/servers.js';
import { entriesFail, lost, refuses } from '../../support/sqs/faults.js';
import type { SqsGateway } from '../../support/sqs/gateway.js';
import { idOf, newJob, openSqs, type SqsFixture, statuses, useEmulator } from '../../support/sqs/queue.js';

const DELETE = ['DeleteMessageBatch'];
const HIDE = ['ChangeMessageVisibilityBatch'];
const TWELVE_HOURS = 43_200;

/** Returns this many deliveries, in the order in which they arrived. */
async function deliveries({ backend, queue }: SqsFixture, count: number): Promise<readonly ReservedItem[]> {
  await backend.store(Array.from({ length: count }, () => newJob({ queue })));
  const items: ReservedItem[] = [];
  await waitFor(`${count} deliveries`, async () => {
    items.push(...(await backend.reserve([queue], count - items.length)));
    return items.length === count;
  });
  return items;
}

async function delivery(fixture: SqsFixture): Promise<ReservedItem> {
  return (await deliveries(fixture, 1))[0] as ReservedItem;
}

function acks(items: readonly ReservedItem[]): Settlement[] {
  return items.map(({ receipt }) => ({ operation: 'ack', receipt, followUps: [] }));
}

function release({ receipt }: ReservedItem, delaySeconds = 0): Settlement {
  return { operation: 'release', receipt, changes: {}, delaySeconds };
}

function extend({ receipt }: ReservedItem, seconds: number): Settlement {
  return { operation: 'extend', receipt, seconds };
}

async function statusOf({ backend }: SqsFixture, settlement: Settlement): Promise<string | undefined> {
  return (await backend.settle([settlement]))[0]?.status;
}

function sizesOf(gateway: SqsGateway, name: string): readonly number[] {
  return gateway.callsOf(name).map(({ input }) => input.Entries?.length ?? 0);
}

/** Returns the latest visibility timeouts, in seconds. */
function hiddenFor({ gateway }: SqsFixture): readonly unknown[] {
  const entries = gateway.callsOf('ChangeMessageVisibilityBatch').at(-1)?.input.Entries ?? [];
  return entries.map(({ VisibilityTimeout }) => VisibilityTimeout);
}

describe.runIf(isTested('sqs'))('settlements on SQS', () => {
  const emulator = useEmulator();

  it('of one tick are sent in batches of ten', async () => {
    const fixture = await openSqs(emulator);
    const items = await deliveries(fixture, 25);
    await fixture.backend.settle(acks(items));
    expect(sizesOf(fixture.gateway, 'DeleteMessageBatch').toSorted((a, b) => b - a)).toEqual([10, 10, 5]);
  });

  it('are sent at once when idle, and combined while a request is in flight', async () => {
    const fixture = await openSqs(emulator);
    const [first, ...others] = await deliveries(fixture, 4);
    let go = (): void => undefined;
    const held = new Promise<void>((resolve) => (go = resolve));
    fixture.gateway.next(DELETE, async (_call, pass) => {
      await held;
      return pass();
    });
    const settling = [fixture.backend.settle(acks([first as ReservedItem]))];
    await eventually(
      'the first to arrive',
      () => sizesOf(fixture.gateway, 'DeleteMessageBatch').length === 1,
    );
    for (const item of others) {
      settling.push(fixture.backend.settle(acks([item])));
      await new Promise((resolve) => setImmediate(resolve));
    }
    expect(sizesOf(fixture.gateway, 'DeleteMessageBatch')).toEqual([1]);
    go();
    expect((await Promise.all(settling)).flat().map(({ status }) => status)).toEqual(
      Array(4).fill('applied'),
    );
    expect(sizesOf(fixture.gateway, 'DeleteMessageBatch')).toEqual([1, 3]);
  });

  it('do not delay a receive when they renew a lease', async () => {
    const fixture = await openSqs(emulator);
    const item = await delivery(fixture);
    const answer = deferred();
    fixture.gateway.next(HIDE, (_call, pass) => answer.promise.then(() => pass()));
    const renewing = statusOf(fixture, extend(item, 60));
    await delivery(fixture);
    answer.resolve();
    expect(await renewing).toBe('applied');
  });

  it('finish before a receive when they requeue a job at once', async () => {
    const fixture = await openSqs(emulator);
    const item = await delivery(fixture);
    fixture.gateway.next(HIDE, (_call, pass) => fixture.backend.count(fixture.queue).then(() => pass()));
    const releasing = statusOf(fixture, release(item));
    expect((await fixture.backend.reserve([fixture.queue], 1)).map(idOf)).toEqual([idOf(item)]);
    await releasing;
  });

  it('each get an outcome when the whole request fails', async () => {
    const fixture = await openSqs(emulator);
    const items = await deliveries(fixture, 2);
    fixture.gateway.next(DELETE, refuses(403, 'AccessDenied'));
    expect(statuses(await fixture.backend.settle(acks(items)))).toEqual(['refused', 'refused']);
    fixture.gateway.every(DELETE, lost('answer'));
    expect(statuses(await fixture.backend.settle(acks(items)))).toEqual(['unknown', 'unknown']);
  });

  it('are unknown if the response omits their entry', async () => {
    const fixture = await openSqs(emulator);
    const items = await deliveries(fixture, 2);
    fixture.gateway.every(DELETE, async () => ({
      status: 200,
      body: { Successful: [{ Id: '1' }], Failed: [] },
    }));
    expect(statuses(await fixture.backend.settle(acks(items)))).toEqual(['unknown', 'applied']);
  });

  it.each([
    { Code: 'ReceiptHandleIsInvalid', SenderFault: true },
    { Code: 'AWS.SimpleQueueService.MessageNotInflight', SenderFault: true },
    {
      Code: 'InvalidParameterValue',
      SenderFault: true,
      Message: 'Value AQEB for parameter ReceiptHandle is invalid. Reason: The receipt handle has expired.',
    },
    {
      Code: 'InvalidParameterValue',
      SenderFault: true,
      Message: 'Reason: Message does not exist or is not available for visibility timeout change.',
    },
  ])('are stale if SQS reports an expired receipt: $Code $Message', async (failure) => {
    const fixture = await openSqs(emulator);
    const item = await delivery(fixture);
    fixture.gateway.next(DELETE, entriesFail([0], failure));
    expect(await statusOf(fixture, acks([item])[0] as Settlement)).toBe('stale');
    fixture.gateway.next(HIDE, entriesFail([0], failure));
    expect(await statusOf(fixture, extend(item, 60))).toBe('stale');
  });

  it('report the response of SQS after the lease has ended', async () => {
    const fixture = await openSqs(emulator, { leaseSeconds: 60 });
    const item = await delivery(fixture);
    await fixture.advance(61);
    const [again] = await fixture.backend.reserve([fixture.queue], 1);
    expect(idOf(again as ReservedItem)).toBe(idOf(item));
    expect(await statusOf(fixture, extend(item, 60))).toBe('stale');
    expect(await statusOf(fixture, release(item))).toBe('stale');
  });

  it('a release with a delay hides the message for whole seconds, and it keeps its attributes', async () => {
    const fixture = await openSqs(emulator);
    const item = await delivery(fixture);
    expect(await statusOf(fixture, release(item, 299.5))).toBe('applied');
    expect(hiddenFor(fixture)).toEqual([300]);
    await fixture.advance(200);
    expect(await fixture.backend.reserve([fixture.queue], 1)).toEqual([]);
    await fixture.advance(101);
    const [again] = await fixture.backend.reserve([fixture.queue], 1);
    expect(again?.body).toBe(item.body);
    expect(again?.header).toEqual({ ...item.header, serial: 2, attempts: 1 });
  });

  it('cap a delay at 12 hours from the receive', async () => {
    const fixture = await openSqs(emulator);
    const item = await delivery(fixture);
    await fixture.backend.settle([extend(item, 3_600)]);
    await fixture.advance(3_000);
    expect(await statusOf(fixture, release(item, TWELVE_HOURS))).toBe('applied');
    const [seconds] = hiddenFor(fixture) as number[];
    expect(seconds).toBeLessThanOrEqual(TWELVE_HOURS - 3_000);
    expect(seconds).toBeGreaterThan(TWELVE_HOURS - 3_000 - 15);
  });

  it('cap a renewal at 12 hours, and then abort the signal', async () => {
    const fixture = await openSqs(emulator, { leaseSeconds: 90 });
    const item = await delivery(fixture);
    await fixture.backend.settle([extend(item, 43_000)]);
    await fixture.advance(TWELVE_HOURS - 60);
    expect(item.lost?.aborted).toBe(false);
    expect(await statusOf(fixture, extend(item, 90))).toBe('applied');
    const [seconds] = hiddenFor(fixture) as number[];
    expect(seconds).toBeLessThanOrEqual(60);
    expect(seconds).toBeGreaterThan(45);
    await fixture.advance(59);
    const calls = fixture.gateway.calls.length;
    expect(await statusOf(fixture, extend(item, 90))).toBe('applied');
    expect(fixture.gateway.calls.length).toBe(calls);
    await eventually('the delivery to be aborted', () => item.lost?.aborted === true);
    await fixture.advance(2);
    expect(await statusOf(fixture, extend(item, 90))).toBe('stale');
    expect(await statusOf(fixture, release(item))).toBe('stale');
    expect(fixture.gateway.calls.length).toBe(calls);
  });

  it('do not report a settled delivery as lost when its 12 hours end', async () => {
    const timeouts = manualTimeouts();
    const fixture = await openSqs(emulator);
    const items = await deliveries(fixture, 2);
    await fixture.backend.settle(items.map((item) => extend(item, TWELVE_HOURS)));
    await fixture.backend.settle(acks(items.slice(0, 1)));
    timeouts.expire();
    expect(items.map((item) => item.lost?.aborted)).toEqual([false, true]);
  });
});
