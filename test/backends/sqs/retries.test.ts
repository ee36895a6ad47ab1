import { describe, expect, it } from 'vitest';
import { OutcomeUnknown, QueueServerException, type Settlement } from '../../../lib/contract/index.js';
import { MANUAL_TIMEOUT_MS, manualTimeouts } from '../../support/manual-timeouts.js';
import { isTested } from '../../support/servers.js';
import { entriesFail, lost, refuses } from '../../support/sqs/faults.js';
import type { SqsRule } from '../../support/sqs/gateway.js';
import { newJob, openSqs, type OpenSqsOptions, useEmulator } from '../../support/sqs/queue.js';

const SEND = ['SendMessageBatch'];
const RECEIVE = ['ReceiveMessage'];
const DELETE = ['DeleteMessageBatch'];
const HIDE = ['ChangeMessageVisibilityBatch'];
const APPLIED = [{ status: 'applied' }];
const INTERNAL_ERROR = refuses(500, 'InternalError');
const THROTTLED = refuses(400, 'RequestThrottled');
const ENTRY_FAILS = entriesFail([0], { Code: 'InternalError', SenderFault: false });

describe.runIf(isTested('sqs'))('retries of requests to SQS', () => {
  const emulator = useEmulator();

  /** Opens a backend that holds one job, with a lease of 90 seconds. */
  async function holding(options: OpenSqsOptions = {}) {
    const fixture = await openSqs(emulator, options);
    const { backend, queue } = fixture;
    await backend.store([newJob({ queue })]);
    const receipt = (await backend.reserve([queue], 1))[0]?.receipt;
    return {
      ...fixture,
      ack: () => backend.settle([{ operation: 'ack', receipt, followUps: [] }]),
      extend: (seconds: number) => backend.settle([{ operation: 'extend', receipt, seconds }]),
      release: (delaySeconds: number) =>
        backend.settle([{ operation: 'release', receipt, changes: {}, delaySeconds }]),
    };
  }

  it.each<[string, SqsRule | null]>([
    ['an internal error', INTERNAL_ERROR],
    ['a 502 without a code', async () => ({ status: 502, body: {} })],
    ['throttling', THROTTLED],
    ['a reset', lost('request')],
    ['a timeout', null],
  ])('hide %s from every call that is safe to repeat', async (_fault, rule) => {
    const timeouts = manualTimeouts();
    const { connection, backend, gateway, queue } = await openSqs(emulator, {
      requestTimeoutMs: MANUAL_TIMEOUT_MS,
    });
    for (const name of ['GetQueueUrl', 'GetQueueAttributes', ...RECEIVE, ...HIDE, ...DELETE]) {
      gateway.next([name], rule ?? (() => new Promise(() => timeouts.expire())));
    }
    expect(await backend.store([newJob({ queue })])).toEqual(APPLIED);
    expect((await connection.counts(queue)).ready).toBe(1);
    const receipt = (await backend.reserve([queue], 1))[0]?.receipt;
    expect(await backend.settle([{ operation: 'extend', receipt, seconds: 60 }])).toEqual(APPLIED);
    expect(await backend.settle([{ operation: 'ack', receipt, followUps: [] }])).toEqual(APPLIED);
    expect(await emulator.inspect(queue)).toEqual({ ready: [], delayed: [], inflight: [] });
  });

  it('repeat only the entries of a batch that failed', async () => {
    const { backend, gateway, queue } = await openSqs(emulator);
    gateway.next(SEND, entriesFail([1], { Code: 'RequestThrottled', SenderFault: false }));
    await backend.store([newJob({ queue }), newJob({ queue }), newJob({ queue })]);
    const items = await backend.reserve([queue], 10);
    expect(items.length).toBe(3);
    gateway.next(DELETE, ENTRY_FAILS);
    const acks = items.map(({ receipt }): Settlement => ({ operation: 'ack', receipt, followUps: [] }));
    expect(await backend.settle(acks)).toMatchObject(acks.map(() => APPLIED[0]));
    expect(gateway.callsOf('DeleteMessageBatch').map(({ input }) => input.Entries?.length)).toEqual([3, 1]);
    expect((await emulator.inspect(queue))?.inflight).toEqual([]);
  });

  it('leave a delete unknown and safe to repeat, even if the later attempts were rejected', async () => {
    const { gateway, ack } = await holding();
    gateway.next(DELETE, lost('answer'));
    gateway.next(DELETE, refuses(403, 'AccessDenied'));
    expect(await ack()).toEqual([
      { status: 'unknown', error: expect.any(OutcomeUnknown), safeToRepeat: true },
    ]);
  });

  it.each([
    [0, 'applied'],
    [91, 'unknown'],
  ])('report an invalid receipt %i seconds after a lost delete as %s', async (seconds, status) => {
    const { gateway, ack, advance } = await holding();
    gateway.next(DELETE, (call, pass) => advance(seconds).then(() => lost('answer')(call, pass)));
    gateway.next(DELETE, entriesFail([0], { Code: 'ReceiptHandleIsInvalid', SenderFault: true }));
    expect(await ack()).toMatchObject([{ status }]);
  });

  it('repeat a release if its message is certainly still hidden', async () => {
    const { gateway, release } = await holding();
    gateway.next(HIDE, lost('answer'));
    gateway.next(HIDE, ENTRY_FAILS);
    expect(await release(30)).toEqual(APPLIED);
    gateway.next(HIDE, THROTTLED);
    expect(await release(0)).toEqual(APPLIED);
  });

  it.each([
    ['release', 0, 0],
    ['release', 10, 10],
    ['release', 300, 90],
    ['extend', 300, 90],
  ] as const)(
    'do not repeat %s(%i) after %i seconds, when another worker may have the job',
    async (operation, seconds, passed) => {
      const fixture = await holding();
      fixture.gateway.next(HIDE, (call, pass) =>
        fixture.advance(passed).then(() => INTERNAL_ERROR(call, pass)),
      );
      expect(await fixture[operation](seconds)).toMatchObject([{ status: 'unknown', safeToRepeat: false }]);
      expect(fixture.gateway.callsOf('ChangeMessageVisibilityBatch').length).toBe(1);
    },
  );

  it('count the time that a renewal has added', async () => {
    const { gateway, extend, release, advance } = await holding();
    await extend(600);
    await advance(300);
    gateway.next(HIDE, INTERNAL_ERROR);
    expect(await release(30)).toEqual(APPLIED);
  });

  it('do not send the repeat of a release that was safe to repeat, once its delay has passed', async () => {
    const { gateway, release, advance } = await holding();
    gateway.next(HIDE, lost('answer'));
    gateway.next(HIDE, refuses(403, 'AccessDenied'));
    expect(await release(10)).toMatchObject([{ status: 'unknown', safeToRepeat: true }]);
    await advance(10);
    const calls = gateway.calls.length;
    expect(await release(10)).toMatchObject([{ status: 'unknown', safeToRepeat: false }]);
    expect(gateway.calls.length).toBe(calls);
  });

  it('do not repeat a receive after a stop, or when much of the lease has passed', async () => {
    const { backend, gateway, queue, advance } = await openSqs(emulator);
    const stop = new AbortController();
    gateway.next(RECEIVE, (call, pass) => {
      stop.abort();
      return INTERNAL_ERROR(call, pass);
    });
    const waiting = backend.waitForWork([queue], { timeoutMs: 1_000, limit: 1, signal: stop.signal });
    await expect(waiting).rejects.toThrow(OutcomeUnknown);
    gateway.next(RECEIVE, (call, pass) => advance(45).then(() => INTERNAL_ERROR(call, pass)));
    await expect(backend.reserve([queue], 1)).rejects.toThrow(OutcomeUnknown);
  });

  it.each([
    ['an internal error', INTERNAL_ERROR, 1],
    ['a failed entry', ENTRY_FAILS, 1],
    ['a lost response', lost('answer'), 2],
  ])('repeat a push after %s with retrySends', async (_fault, rule, copies) => {
    const { backend, gateway, queue } = await openSqs(emulator, { retrySends: true });
    gateway.next(SEND, rule);
    expect(await backend.store([newJob({ queue })])).toEqual(APPLIED);
    expect((await emulator.inspect(queue))?.ready.length).toBe(copies);
  });

  it('never report a push as not stored if an earlier attempt may have stored it', async () => {
    const { backend, gateway, queue } = await openSqs(emulator, { retrySends: true });
    gateway.next(SEND, lost('answer'));
    gateway.next(SEND, refuses(403, 'AccessDenied'));
    expect(await backend.store([newJob({ queue })])).toMatchObject([{ status: 'unknown' }]);
  });

  it.each<[string, SqsRule]>([
    ['a new code', refuses(400, 'SomethingNew')],
    ['a code of another operation', refuses(400, 'MessageNotInflight')],
    ['a redirect', async () => ({ status: 301, body: {} })],
  ])('report %s as an error of the server, which does not stop a worker', async (_answer, rule) => {
    const { backend, gateway, queue } = await holding();
    gateway.every(['GetQueueUrl', ...RECEIVE], rule);
    gateway.next(SEND, entriesFail([0], { Code: 'ReceiptHandleIsInvalid', SenderFault: true }));
    gateway.next(SEND, rule);
    for (const name of [queue, queue, 'other']) {
      const [outcome] = await backend.store([newJob({ queue: name })]);
      expect(outcome).toHaveProperty('error', expect.any(QueueServerException));
      await expect(backend.reserve([name], 1)).rejects.toThrow(QueueServerException);
    }
  });
});
