import { describe, expect, it } from 'vitest';
import { deadLetterCopy, number, text } from '../../../lib/backends/sqs/message.js';
import type { Failure, ReservedItem, Settlement } from '../../../lib/contract/index.js';
import { isTested } from '../../support/servers.js';
import { entriesFail, lost, refuses } from '../../support/sqs/faults.js';
import {
  newJob,
  newQueueName,
  openSqs,
  type OpenSqsOptions,
  type SqsFixture,
  useEmulator,
} from '../../support/sqs/queue.js';

const FAILURE: Failure = { cause: 'exhausted', error: 'Error', message: 'no \uFFFE', stack: 'at x' };

describe.runIf(isTested('sqs'))('a job on SQS that fails permanently', () => {
  const emulator = useEmulator();

  async function openWithDeadLetters(
    options: OpenSqsOptions = {},
    deadAttributes = {},
  ): Promise<SqsFixture & { readonly dead: string }> {
    const dead = newQueueName();
    await emulator.createQueue((options.queuePrefix ?? '') + dead, deadAttributes);
    return { ...(await openSqs(emulator, { deadLetterQueue: dead, ...options })), dead };
  }

  async function failing(
    { backend, queue }: SqsFixture,
    failure = FAILURE,
    args = {},
  ): Promise<{ item: ReservedItem; fail: Settlement }> {
    await backend.store([newJob({ queue, leaseSeconds: 30, args })]);
    const [item] = await backend.reserve([queue], 1);
    return { item: item as ReservedItem, fail: { operation: 'fail', receipt: item?.receipt, failure } };
  }

  it('is deleted with deadLetterQueue: false', async () => {
    const fixture = await openSqs(emulator);
    const { fail } = await failing(fixture);
    expect((await fixture.backend.settle([fail]))[0]?.status).toBe('applied');
    expect(await emulator.inspect(fixture.queue)).toEqual({ ready: [], delayed: [], inflight: [] });
  });

  it('is first copied to the dead-letter queue with its failure, and can be sent back unchanged', async () => {
    const fixture = await openWithDeadLetters({ queuePrefix: 'app-' });
    const { item, fail } = await failing(fixture);
    expect((await fixture.backend.settle([fail]))[0]?.status).toBe('applied');
    const names = fixture.gateway.namesSince();
    expect(names.indexOf('DeleteMessageBatch')).toBeGreaterThan(names.lastIndexOf('SendMessageBatch'));
    expect(await emulator.inspect(`app-${fixture.queue}`)).toEqual({ ready: [], delayed: [], inflight: [] });
    const [copy] = (await emulator.inspect(`app-${fixture.dead}`))?.ready ?? [];
    expect(copy?.body).toBe(item.body);
    const attributes = copy?.messageAttributes ?? {};
    expect(attributes['failedQueue']?.StringValue).toBe(fixture.queue);
    expect(JSON.parse(attributes['failure']?.StringValue ?? '')).toEqual(FAILURE);
    expect(Date.parse(attributes['failedAt']?.StringValue ?? '')).not.toBeNaN();
    expect(attributes['leaseSeconds']?.StringValue).toBe('30');
    const [dead] = await fixture.backend.reserve([fixture.dead], 1);
    expect(dead?.header).toEqual({ ...item.header, attempts: 0, serial: 1 });
  });

  it('keeps the attributes of other programs in its copy', async () => {
    const fixture = await openWithDeadLetters();
    const foreign = { DataType: 'String', StringValue: 'abc' };
    fixture.gateway.next(['SendMessageBatch'], ({ input }, pass) =>
      pass({
        ...input,
        Entries: input.Entries?.map((entry) => ({ ...entry, MessageAttributes: { foreign } })) ?? [],
      }),
    );
    const { fail } = await failing(fixture);
    await fixture.backend.settle([fail]);
    const [copy] = (await emulator.inspect(fixture.dead))?.ready ?? [];
    expect(copy?.messageAttributes['foreign']).toEqual(foreign);
  });

  it.each([true, false])(
    'reports where a malformed message went, with dead-letter queue: %s',
    async (kept) => {
      const fixture = kept ? await openWithDeadLetters() : await openSqs(emulator);
      await fixture.backend.store([{ ...newJob({ queue: fixture.queue }), body: '{}' }]);
      const [answer] = await fixture.connection.reserve([fixture.queue], 1);
      expect(answer).toMatchObject({ disposition: kept ? 'dead-letter' : 'removed' });
    },
  );

  it.each([
    ['access is denied', refuses(403, 'AccessDenied'), 'sqs:SendMessage'],
    ['the queue is gone', refuses(400, 'QueueDoesNotExist'), 'sqs:GetQueueUrl'],
    ['the key is forbidden', refuses(400, 'KmsAccessDenied'), 'kms:GenerateDataKey'],
    [
      'the key is disabled',
      entriesFail([0], { Code: 'KMS.DisabledException', SenderFault: false }),
      'disabled',
    ],
    [
      'the entry is invalid',
      entriesFail([0], { Code: 'MissingParameter', SenderFault: true }),
      'MissingParameter',
    ],
  ])(
    'is hidden for the rest of its 12 hours if the copy is rejected because %s',
    async (_why, rule, named) => {
      const fixture = await openWithDeadLetters();
      const { item, fail } = await failing(fixture);
      await fixture.backend.settle([{ operation: 'extend', receipt: item.receipt, seconds: 4_000 }]);
      await fixture.advance(3_600);
      fixture.gateway.every(['SendMessageBatch'], rule);
      const [outcome] = await fixture.backend.settle([fail]);
      expect(outcome).toMatchObject({ status: 'unknown', safeToRepeat: false });
      for (const fact of [fixture.dead, named])
        expect(outcome).toHaveProperty('error.message', expect.stringContaining(fact));
      await fixture.advance(39_000);
      expect(await fixture.backend.reserve([fixture.queue], 1)).toEqual([]);
      await fixture.advance(600);
      expect(await fixture.backend.reserve([fixture.queue], 1)).toMatchObject([{ body: item.body }]);
    },
  );

  it.each(['RequestThrottled', 'KmsThrottled', 'ExpiredToken'])(
    'can be failed again after %s',
    async (code) => {
      const fixture = await openWithDeadLetters();
      const { fail } = await failing(fixture);
      const end = fixture.gateway.every(['SendMessageBatch'], refuses(400, code));
      expect(await fixture.backend.settle([fail])).toMatchObject([{ status: 'refused' }]);
      end();
      expect(await fixture.backend.settle([fail])).toEqual([{ status: 'applied' }]);
    },
  );

  it('can be failed again if it could be neither copied nor hidden', async () => {
    const fixture = await openWithDeadLetters();
    const { fail } = await failing(fixture);
    fixture.gateway.every(['SendMessageBatch'], refuses(403, 'AccessDenied'));
    fixture.gateway.every(['ChangeMessageVisibilityBatch'], refuses(400, 'RequestThrottled'));
    expect(await fixture.backend.settle([fail])).toMatchObject([{ status: 'unknown', safeToRepeat: true }]);
  });

  it('stays in its queue while the copy is not confirmed, and the fail can be repeated', async () => {
    const fixture = await openWithDeadLetters();
    const { fail } = await failing(fixture);
    const end = fixture.gateway.every(['SendMessageBatch'], lost('request'));
    expect(await fixture.backend.settle([fail])).toMatchObject([{ status: 'unknown', safeToRepeat: true }]);
    expect((await emulator.inspect(fixture.queue))?.inflight.length).toBe(1);
    end();
    fixture.gateway.next(['SendMessageBatch'], refuses(500, 'InternalError'));
    expect(await fixture.backend.settle([fail])).toEqual([{ status: 'applied' }]);
    expect((await emulator.inspect(fixture.dead))?.ready.length).toBe(1);
  });

  it('is not copied again when a fail is repeated because its delete failed', async () => {
    const fixture = await openWithDeadLetters();
    const { fail } = await failing(fixture);
    const end = fixture.gateway.every(['DeleteMessageBatch'], refuses(400, 'RequestThrottled'));
    expect(await fixture.backend.settle([fail])).toMatchObject([{ status: 'unknown', safeToRepeat: true }]);
    end();
    expect(await fixture.backend.settle([fail])).toEqual([{ status: 'applied' }]);
    expect((await emulator.inspect(fixture.dead))?.ready.length).toBe(1);
    expect((await emulator.inspect(fixture.queue))?.inflight).toEqual([]);
  });

  it('loses details of its failure if the dead-letter queue has a lower size limit', async () => {
    const fixture = await openWithDeadLetters({}, { MaximumMessageSize: '1024' });
    const { item, fail } = await failing(fixture, { ...FAILURE, stack: 's'.repeat(2_000) });
    expect(await fixture.backend.settle([fail])).toEqual([{ status: 'applied' }]);
    const [copy] = (await emulator.inspect(fixture.dead))?.ready ?? [];
    expect(copy?.body).toBe(item.body);
    expect(JSON.parse(copy?.messageAttributes['failure']?.StringValue ?? '')).toEqual({
      ...FAILURE,
      stack: null,
    });
  });

  it('is neither lost nor redelivered after every lease if it does not fit into the dead-letter queue', async () => {
    const fixture = await openWithDeadLetters({}, { MaximumMessageSize: '1024' });
    const { item, fail } = await failing(fixture, FAILURE, { text: 'x'.repeat(2_000) });
    const [outcome] = await fixture.backend.settle([fail]);
    expect(outcome).toMatchObject({ status: 'unknown', safeToRepeat: false });
    expect(outcome).toHaveProperty('error.message', expect.stringContaining('1024'));
    await fixture.advance(40_000);
    expect(await fixture.backend.reserve([fixture.queue], 1)).toEqual([]);
    await fixture.advance(3_200);
    expect(await fixture.backend.reserve([fixture.queue], 1)).toMatchObject([{ body: item.body }]);
  });
});

describe('the dead-letter copy of a job', { tags: ['no-server'] }, () => {
  const attributes = { v: number(1), leaseSeconds: number(30) };
  const receipt = { queue: 'mail', message: { body: '{}', attributes } };
  const long = { ...FAILURE, message: 'm'.repeat(2_000), stack: 's'.repeat(5_000) };
  const copyOf = (maxBytes: number) => deadLetterCopy(receipt, long, maxBytes);
  it('leaves out the due time, so that a redriven job does not expire', () => {
    const message = { body: '{"dueAt":1,"text":"\\uffff"}', attributes: {} };
    expect(deadLetterCopy({ queue: 'a', message }, long, 10_000).body).toBe('{"text":"\\uffff"}');
  });

  const failureIn = (maxBytes: number): unknown =>
    JSON.parse(copyOf(maxBytes).attributes['failure']?.StringValue ?? 'null');

  it.each([
    ['all of it', 10_000, long],
    ['no stack', 5_000, { ...long, stack: null }],
    ['a short message', 1_000, { ...long, stack: null, message: 'm'.repeat(200) }],
    ['nothing of the failure', 150, null],
    ['nothing at all', 60, null],
  ])('keeps as many details as fit: %s', (_what, maxBytes, failure) => {
    expect(failureIn(maxBytes)).toEqual(failure);
    expect(copyOf(maxBytes).bytes).toBeLessThanOrEqual(maxBytes);
    expect(copyOf(maxBytes).attributes).toMatchObject(attributes);
    expect('failedQueue' in copyOf(maxBytes).attributes).toBe(maxBytes >= 150);
  });

  it('always has the body', () => {
    expect(copyOf(2)).toMatchObject({ body: '{}', attributes: {}, bytes: 2 });
  });

  it('has at most ten attributes, including the details of the failure', () => {
    const many = Object.fromEntries(Array.from({ length: 10 }, (_, index) => [`a${index}`, text('x')]));
    const copy = deadLetterCopy(
      { queue: 'mail', message: { body: '{}', attributes: many } },
      FAILURE,
      10_000,
    );
    expect(Object.keys(copy.attributes).length).toBe(10);
    expect(Object.keys(copy.attributes)).toEqual(
      expect.arrayContaining(['failure', 'failedQueue', 'failedAt']),
    );
  });
});
