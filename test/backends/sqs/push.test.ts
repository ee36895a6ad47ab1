import { describe, expect, it } from 'vitest';
import {
  ConnectionFailed,
  InvalidQueueArgumentException,
  type NewJob,
  OutcomeUnknown,
  PushManyException,
  ServerRefused,
  type StoreOutcome,
  UnserializableJobException,
} from '../../../lib/contract/index.js';
import { Note } from '../../../lib/testing/conformance/fixtures.js';
import { MANUAL_TIMEOUT_MS, manualTimeouts } from '../../support/manual-timeouts.js';
import { freePort } from '../../support/network/free-port.mjs';
import { isTested } from '../../support/servers.js';
import { entriesFail, lost, refuses } from '../../support/sqs/faults.js';
import type { SqsGateway } from '../../support/sqs/gateway.js';
import { newJob, openSqs, statuses, useEmulator } from '../../support/sqs/queue.js';

const SEND = ['SendMessageBatch'];

function errorOf(outcome: StoreOutcome | undefined): Error | undefined {
  return outcome !== undefined && 'error' in outcome ? outcome.error : undefined;
}

/** Largest first: batches that are under way together arrive in any order. */
function sizesOf(gateway: SqsGateway): readonly number[] {
  const sizes = gateway.callsOf('SendMessageBatch').map(({ input }) => input.Entries?.length ?? 0);
  return sizes.sort((one, other) => other - one);
}

/** Returns a job whose body has this many bytes. */
function jobOf(bytes: number, queue: string, leaseSeconds: number | null = null): NewJob {
  const job = newJob({ queue, leaseSeconds });
  return { ...job, body: job.body.padEnd(bytes) };
}

describe.runIf(isTested('sqs'))('a push to SQS', () => {
  const emulator = useEmulator();

  it('accepts a delay of 900 seconds, and rejects 901 before sending', async () => {
    const { api, queue, gateway } = await openSqs(emulator);
    await expect(api.push(new Note('a'), { queue, delaySeconds: 901 })).rejects.toThrow(
      InvalidQueueArgumentException,
    );
    expect(gateway.calls).toEqual([]);
    await api.push(new Note('a'), { queue, delaySeconds: 899.5 });
    expect((await emulator.inspect(queue))?.delayed.length).toBe(1);
    expect(gateway.callsOf('SendMessageBatch')[0]?.input.Entries?.[0]?.['DelaySeconds']).toBe(900);
  });

  it('does not inherit the default delay of the queue', async () => {
    const { api, queue } = await openSqs(emulator, { attributes: { DelaySeconds: '300' } });
    await api.push(new Note('a'), { queue });
    expect((await emulator.inspect(queue))?.ready.length).toBe(1);
  });

  it('stores a job at the size limit, and rejects one more byte before sending', async () => {
    const { backend, queue, gateway } = await openSqs(emulator, { maxMessageBytes: 2_000 });
    const attributes = 'leaseSecondsNumber9'.length;
    const over = await backend.store([jobOf(2_001 - attributes, queue, 9)]);
    expect(errorOf(over[0])).toBeInstanceOf(InvalidQueueArgumentException);
    for (const bytes of [/2,?000/, /2,?001/]) expect(errorOf(over[0])?.message).toMatch(bytes);
    expect(gateway.calls).toEqual([]);
    expect(statuses(await backend.store([jobOf(2_000 - attributes, queue, 9)]))).toEqual(['applied']);
  });

  it('shares a request with nine other pushes of the same tick', async () => {
    const { api, queue, gateway } = await openSqs(emulator);
    await Promise.all(Array.from({ length: 25 }, () => api.push(new Note('a'), { queue })));
    expect(sizesOf(gateway)).toEqual([10, 10, 5]);
    expect((await emulator.inspect(queue))?.ready.length).toBe(25);
  });

  it('in a shared request has the outcome of its own entry', async () => {
    const { backend, queue, gateway } = await openSqs(emulator);
    gateway.next(SEND, entriesFail([1], { Code: 'InternalError', SenderFault: false }));
    const outcomes = await Promise.all([0, 1, 2].map(() => backend.store([newJob({ queue })])));
    expect(statuses(outcomes.flat())).toEqual(['applied', 'unknown', 'applied']);
  });

  it('is not affected by another push of the same tick that is too large or has no queue', async () => {
    const { backend, queue } = await openSqs(emulator, { maxMessageBytes: 2_000 });
    const jobs = [
      newJob({ queue: 'missing' }),
      jobOf(1_500, queue),
      jobOf(3_000, queue),
      jobOf(1_500, queue),
    ];
    const outcomes = await Promise.all(jobs.map((job) => backend.store([job])));
    expect(statuses(outcomes.flat())).toEqual(['refused', 'applied', 'refused', 'applied']);
  });

  it('sends no job if one of several is too large', async () => {
    const { backend, queue, gateway } = await openSqs(emulator, { maxMessageBytes: 2_000 });
    const outcomes = await backend.store([newJob({ queue }), jobOf(3_000, queue)]);
    expect(statuses(outcomes)).toEqual(['refused', 'refused']);
    expect(errorOf(outcomes[0])).toBeInstanceOf(InvalidQueueArgumentException);
    expect(errorOf(outcomes[0])?.message, 'it names the entry').toContain('[1]');
    expect(gateway.calls).toEqual([]);
  });

  it.each(['push', 'pushMany'])(
    'above the size limit of its queue is rejected alone, and the error names the limit: %s',
    async (method) => {
      const { backend, queue } = await openSqs(emulator, { attributes: { MaximumMessageSize: '1024' } });
      const jobs = [newJob({ queue }), jobOf(2_000, queue), newJob({ queue })];
      const calls = method === 'push' ? jobs.map((job) => [job]) : [jobs];
      const outcomes = (await Promise.all(calls.map((call) => backend.store(call)))).flat();
      expect(statuses(outcomes)).toEqual(['applied', 'refused', 'applied']);
      expect(errorOf(outcomes[1])).toBeInstanceOf(UnserializableJobException);
      expect(errorOf(outcomes[1])?.message).toContain('1024');
      expect((await emulator.inspect(queue))?.ready.length).toBe(2);
    },
  );

  it.each([
    [
      400,
      'BatchRequestTooLong',
      'Batch requests cannot be longer than 2500 bytes. You have sent 9000 bytes.',
    ],
    [400, 'InvalidParameterValue', 'Reason: Message must be shorter than 2500 bytes.'],
    [413, 'Unknown', 'Request entity too large'],
  ])('whose batch is too long in total is split: %i %s', async (status, code, message) => {
    const { backend, queue, gateway } = await openSqs(emulator);
    gateway.every(SEND, (call, pass) => {
      const bodies = call.input.Entries?.map(({ MessageBody }) => MessageBody).join('') ?? '';
      return bodies.length > 2_500 ? refuses(status, code, message)(call, pass) : pass();
    });
    const jobs = Array.from({ length: 100 }, (_, index) => jobOf(index === 3 ? 3_000 : 400, queue));
    const outcomes = await backend.store(jobs);
    expect(statuses(outcomes)).toEqual(jobs.map((_, index) => (index === 3 ? 'refused' : 'applied')));
    expect(errorOf(outcomes[3])).toBeInstanceOf(UnserializableJobException);
    expect(errorOf(outcomes[3])?.message).toContain(status === 413 ? 'MaximumMessageSize' : '2500');
    expect((await emulator.inspect(queue))?.ready.length).toBe(99);
  });

  it('rejects a queue name that is too long with its prefix before sending', async () => {
    const { backend, connection, gateway } = await openSqs(emulator, { queuePrefix: 'p'.repeat(30) });
    const queue = 'q'.repeat(51);
    expect(errorOf((await backend.store([newJob({ queue })]))[0])?.message).toMatch(/\b80\b/);
    await expect(connection.reserve([queue], 1)).rejects.toThrow(InvalidQueueArgumentException);
    expect(gateway.calls).toEqual([]);
  });

  it('splits 25 jobs of 200 KB into batches that SQS accepts', async () => {
    const { api, queue, gateway, connection } = await openSqs(emulator);
    const text = 'x'.repeat(200 * 1_024);
    const entries = Array.from({ length: 25 }, (_, index) => ({ job: new Note(index + text), queue }));
    expect(new Set(await api.pushMany(entries)).size).toBe(25);
    expect(sizesOf(gateway)).toEqual([5, 5, 5, 5, 5]);
    expect((await connection.counts(queue)).ready).toBe(25);
  });

  it('in which entries 2 and 5 fail reports exactly those', async () => {
    const { api, queue, gateway, emulator: server } = await openSqs(emulator);
    gateway.next(SEND, entriesFail([2, 5], { Code: 'InvalidMessageContents', SenderFault: true }));
    const entries = Array.from({ length: 8 }, (_, index) => ({ job: new Note(String(index)), queue }));
    const failure: unknown = await api.pushMany(entries).catch((error: unknown) => error);
    expect(failure).toBeInstanceOf(PushManyException);
    const { outcomes } = failure as PushManyException;
    expect(statuses(outcomes)).toEqual(
      Array.from({ length: 8 }, (_, entry) => ([2, 5].includes(entry) ? 'refused' : 'applied')),
    );
    expect(errorOf(outcomes[2])).toBeInstanceOf(ServerRefused);
    expect((await server.inspect(queue))?.ready.length).toBe(6);
  });

  it('reports an entry with an internal error as unknown, and a throttled one as refused', async () => {
    const { backend, queue, gateway } = await openSqs(emulator);
    gateway.next(SEND, entriesFail([0], { Code: 'InternalError', SenderFault: false }));
    expect(statuses(await backend.store([newJob({ queue }), newJob({ queue })]))).toEqual([
      'unknown',
      'applied',
    ]);
    gateway.every(SEND, entriesFail([0], { Code: 'RequestThrottled', SenderFault: false }));
    expect(statuses(await backend.store([newJob({ queue }), newJob({ queue })]))).toEqual([
      'refused',
      'applied',
    ]);
  });

  it('is retried after throttling', async () => {
    const { backend, queue, gateway } = await openSqs(emulator);
    gateway.next(SEND, refuses(400, 'RequestThrottled'));
    gateway.next(SEND, refuses(503, 'ServiceUnavailable'));
    expect(statuses(await backend.store([newJob({ queue })]))).toEqual(['applied']);
    expect(sizesOf(gateway)).toEqual([1, 1, 1]);
    expect((await emulator.inspect(queue))?.ready.length).toBe(1);
  });

  it.each(['request', 'answer'] as const)(
    'whose %s is lost is unknown, and is not sent again',
    async (part) => {
      const { backend, queue, gateway } = await openSqs(emulator);
      gateway.next(SEND, lost(part));
      const [outcome] = await backend.store([newJob({ queue })]);
      expect(outcome?.status).toBe('unknown');
      expect(errorOf(outcome)).toBeInstanceOf(OutcomeUnknown);
      expect(sizesOf(gateway)).toEqual([1]);
    },
  );

  it('is unknown after an internal error of SQS, and is not sent again', async () => {
    const { backend, queue, gateway } = await openSqs(emulator);
    gateway.next(SEND, refuses(500, 'InternalFailure'));
    expect(statuses(await backend.store([newJob({ queue })]))).toEqual(['unknown']);
    expect(sizesOf(gateway)).toEqual([1]);
  });

  it('is refused with the error code of SQS if it is not permitted', async () => {
    const { backend, queue, gateway } = await openSqs(emulator);
    gateway.next(SEND, refuses(403, 'AccessDenied', 'User: arn:aws:iam::000000000000:user/hunter2'));
    const [outcome] = await backend.store([newJob({ queue })]);
    expect(outcome?.status).toBe('refused');
    expect(errorOf(outcome)?.message).toMatch(/AccessDenied/);
    expect(errorOf(outcome)?.message).not.toContain('hunter2');
  });

  it('is reported as not sent if nothing listens', async () => {
    const { backend, queue } = await openSqs(emulator, { endpoint: `http://127.0.0.1:${await freePort()}` });
    const [outcome] = await backend.store([newJob({ queue })]);
    expect(outcome?.status).toBe('refused');
    expect(errorOf(outcome)).toBeInstanceOf(ConnectionFailed);
  });

  it('is unknown after a timeout', async () => {
    const timeouts = manualTimeouts();
    const { backend, queue, gateway } = await openSqs(emulator, { requestTimeoutMs: MANUAL_TIMEOUT_MS });
    await backend.store([newJob({ queue })]);
    gateway.next(SEND, () => new Promise(() => timeouts.expire()));
    const [outcome] = await backend.store([newJob({ queue })]);
    expect(outcome?.status).toBe('unknown');
    expect(errorOf(outcome)).toBeInstanceOf(OutcomeUnknown);
  });

  it('sends no further batches after a whole batch has failed', async () => {
    const { backend, queue, gateway } = await openSqs(emulator);
    for (let batch = 0; batch < 8; batch += 1) gateway.next(SEND, lost('request'));
    const outcomes = await backend.store(Array.from({ length: 200 }, () => newJob({ queue })));
    expect(sizesOf(gateway).length).toBe(8);
    expect(statuses(outcomes).filter((status) => status === 'unknown').length).toBe(80);
    expect(statuses(outcomes).filter((status) => status === 'refused').length).toBe(120);
  });

  it('sends the jobs of two queues in separate batches', async () => {
    const { backend, queue, gateway } = await openSqs(emulator);
    const other = `${queue}-other`;
    await emulator.createQueue(other);
    const jobs = [queue, other, queue, other].map((name) => newJob({ queue: name }));
    expect(statuses(await backend.store(jobs))).toEqual(['applied', 'applied', 'applied', 'applied']);
    expect(sizesOf(gateway)).toEqual([2, 2]);
    expect((await emulator.inspect(other))?.ready.map(({ body }) => body)).toEqual([
      jobs[1]?.body,
      jobs[3]?.body,
    ]);
  });
});
