import { describe, expect, it } from 'vitest';
import {
  MalformedJobSettledException,
  OutcomeUnknown,
  QueueServerException,
  type ReservedItem,
} from '../../../lib/contract/index.js';
import { eventually } from '../../support/eventually.js';
import { isTested } from '../../support/servers.js';
import { lost, refuses } from '../../support/sqs/faults.js';
import type { SqsGateway, SqsRule } from '../../support/sqs/gateway.js';
import { idOf, newJob, newQueueName, openSqs, useEmulator } from '../../support/sqs/queue.js';

const RECEIVE = ['ReceiveMessage'];
const NEVER = new AbortController().signal;

/** How long each receive waited for work, in seconds, and how many messages it asked for. */
function receives({ callsOf }: { callsOf: SqsGateway['callsOf'] }): readonly (readonly [unknown, unknown])[] {
  return callsOf('ReceiveMessage').map(({ input }) => [
    input['WaitTimeSeconds'],
    input['MaxNumberOfMessages'],
  ]);
}

function received(gateway: SqsGateway): readonly (readonly [unknown, unknown])[] {
  return receives({ callsOf: (name) => gateway.callsOf(name) });
}

/** Applies `change` to the messages of the next response. */
function changed(change: (message: Record<string, unknown>) => Record<string, unknown>): SqsRule {
  return async (_call, pass) => {
    const { status, body } = await pass();
    const { Messages = [] } = body as { Messages?: Record<string, unknown>[] };
    return { status, body: { ...body, Messages: Messages.map(change) } };
  };
}

describe.runIf(isTested('sqs'))('receiving from SQS', () => {
  const emulator = useEmulator();

  it('requests one job per free slot, in several receives if needed', async () => {
    const { backend, gateway, queue } = await openSqs(emulator);
    await backend.store(Array.from({ length: 40 }, () => newJob({ queue })));
    expect((await backend.reserve([queue], 3)).length).toBe(3);
    expect(received(gateway)).toEqual([[0, 3]]);
    const items = await backend.reserve([queue], 25);
    expect(items.length).toBe(25);
    expect(
      received(gateway)
        .slice(1)
        .map(([, limit]) => limit)
        .sort(),
    ).toEqual([10, 10, 5]);
    expect(new Set(items.map(idOf)).size).toBe(25);
  });

  it('sends one receive to an empty queue, and several at once to a busy one', async () => {
    const { backend, gateway, queue } = await openSqs(emulator);
    expect(await backend.reserve([queue], 50)).toEqual([]);
    expect(received(gateway).length).toBe(1);
    await backend.store(Array.from({ length: 60 }, () => newJob({ queue })));
    await backend.reserve([queue], 30);
    const before = gateway.callsOf('ReceiveMessage').length;
    let open = 0;
    const together: SqsRule = async (_call, pass) => {
      open += 1;
      await eventually('three receives at the same time', () => open === 3);
      return pass();
    };
    for (let index = 0; index < 3; index += 1) gateway.next(RECEIVE, together);
    expect((await backend.reserve([queue], 30)).length).toBe(30);
    expect(gateway.callsOf('ReceiveMessage').length - before).toBe(3);
  });

  it('keeps the jobs of the other receives when one fails', async () => {
    const { backend, gateway, queue } = await openSqs(emulator);
    await backend.store(Array.from({ length: 40 }, () => newJob({ queue })));
    await backend.reserve([queue], 20);
    gateway.next(RECEIVE, refuses(403, 'AccessDenied'));
    expect((await backend.reserve([queue], 20)).length).toBe(10);
  });

  it('never mistakes an error for an empty queue', async () => {
    const { backend, gateway, queue } = await openSqs(emulator);
    const end = gateway.every(RECEIVE, lost('answer'));
    await expect(backend.reserve([queue], 1)).rejects.toThrow(OutcomeUnknown);
    end();
    gateway.every(RECEIVE, refuses(503, 'ServiceUnavailable'));
    const waiting = backend.waitForWork([queue], { timeoutMs: 1_000, limit: 1, signal: NEVER });
    await expect(waiting).rejects.toThrow(QueueServerException);
  });

  it('names the in-flight limit when a queue reaches it, and goes on with the other queues', async () => {
    const { backend, gateway, queue, warnings } = await openSqs(emulator);
    const other = newQueueName();
    await emulator.createQueue(other);
    await backend.store([newJob({ queue: other })]);
    gateway.next(RECEIVE, refuses(403, 'OverLimit'));
    expect((await backend.reserve([queue, other], 1)).length).toBe(1);
    expect(warnings).toEqual([expect.stringContaining('120000')]);
    gateway.next(RECEIVE, refuses(403, 'OverLimit'));
    await expect(backend.reserve([queue], 1)).rejects.toMatchObject({ code: 'QUEUE_SERVER_REFUSED' });
  });

  it('pop() without a deadline waits for five seconds at a time, until there is a job', async () => {
    const { connection, backend, gateway, queue } = await openSqs(emulator);
    const popping = connection.pop(0, [queue], NEVER);
    await eventually('the wait', () => received(gateway).length >= 2);
    const job = newJob({ queue });
    await backend.store([job]);
    expect((await popping)?.id).toBe(job.id);
    expect(received(gateway).slice(0, 2)).toEqual([
      [0, 1],
      [5, 1],
    ]);
  });

  it.each([0, 3_600])(
    'pop(%i) polls each queue, waits on the first, and then finds a job in the second',
    async (deadline) => {
      const { connection, backend, gateway, queue } = await openSqs(emulator, { waitTimeSeconds: 1 });
      const second = newQueueName();
      await emulator.createQueue(second);
      const popping = connection.pop(deadline, [queue, second], NEVER);
      await eventually('the wait', () => received(gateway).length >= 3);
      const job = newJob({ queue: second });
      await backend.store([job]);
      const found = await popping;
      expect([found?.id, found?.queue]).toEqual([job.id, second]);
      const waits = gateway.callsOf('ReceiveMessage').map(({ input }) => {
        return [String(input.QueueUrl).endsWith(queue) ? 'first' : 'second', input['WaitTimeSeconds']];
      });
      expect([...waits.slice(0, 3), waits.at(-1)]).toEqual([
        ['first', 0],
        ['second', 0],
        ['first', 1],
        ['second', 0],
      ]);
    },
  );

  it('waits no longer than a third of a lease, which is counted from before the wait', async () => {
    const { backend, gateway, queue } = await openSqs(emulator, { leaseSeconds: 6 });
    await backend.store([newJob({ queue })]);
    await backend.waitForWork([queue], { timeoutMs: 60_000, limit: 1, signal: NEVER });
    expect(received(gateway)).toEqual([[2, 1]]);
  });

  it('treats a message without a receive count as malformed, and removes it', async () => {
    for (const Attributes of [
      undefined,
      {},
      { ApproximateReceiveCount: 'many' },
      { ApproximateReceiveCount: '0' },
    ]) {
      const { connection, backend, gateway, queue } = await openSqs(emulator);
      await backend.store([newJob({ queue })]);
      gateway.next(
        RECEIVE,
        changed((message) => ({ ...message, Attributes })),
      );
      const [answer] = await connection.reserve([queue], 1);
      expect(answer).toBeInstanceOf(MalformedJobSettledException);
      expect(await emulator.inspect(queue)).toEqual({ ready: [], delayed: [], inflight: [] });
    }
  });

  it('rejects a message that was changed in transit', async () => {
    const { backend, gateway, queue } = await openSqs(emulator);
    await backend.store([newJob({ queue })]);
    gateway.next(
      RECEIVE,
      changed((message) => ({ ...message, Body: '{}' })),
    );
    await expect(backend.reserve([queue], 1)).rejects.toThrow(OutcomeUnknown);
  });

  it('hides a message for the lease, whatever the setting of the queue is', async () => {
    const attributes = { VisibilityTimeout: '5' };
    const { backend, queue, advance } = await openSqs(emulator, { leaseSeconds: 600, attributes });
    await backend.store([newJob({ queue })]);
    await backend.reserve([queue], 1);
    await advance(500);
    expect(await backend.reserve([queue], 1)).toEqual([]);
    await advance(101);
    expect((await backend.reserve([queue], 1)).length).toBe(1);
  });

  it('sets the lease of a job, and reports the lease that it really got', async () => {
    const fixture = await openSqs(emulator, { leaseSeconds: 60 });
    const { backend, gateway, queue } = fixture;
    const leaseOf = async (): Promise<ReservedItem['leaseSeconds'] | undefined> =>
      (await backend.reserve([queue], 1))[0]?.leaseSeconds;
    const store = (leaseSeconds: number | null) => backend.store([newJob({ queue, leaseSeconds })]);
    await store(null);
    expect(await leaseOf()).toBe(60);
    expect(gateway.callsOf('ChangeMessageVisibilityBatch').length).toBe(0);
    await store(299.5);
    expect(await leaseOf()).toBe(300);
    await store(300);
    gateway.next(['ChangeMessageVisibilityBatch'], refuses(403, 'AccessDenied'));
    expect(await leaseOf()).toBe(60);
    await store(59);
    gateway.nextWithRetries(['ChangeMessageVisibilityBatch'], lost('answer'));
    expect(await leaseOf()).toBe(59);
    await store(300);
    gateway.nextWithRetries(['ChangeMessageVisibilityBatch'], lost('request'));
    expect(await leaseOf()).toBe(60);
    await store(100_000);
    expect(await leaseOf()).toBe(43_195);
  });
});
