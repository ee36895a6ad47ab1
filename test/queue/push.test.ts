// @module-tag no-server
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import {
  InvalidQueueArgumentException,
  type JobBody,
  OutcomeUnknown,
  PushManyException,
  ServerRefused,
  UnserializableJobException,
} from '../../lib/contract/index.js';
import { Handle, Job } from '../../lib/jobs/index.js';
import { MEMORY_CAPABILITIES } from '../../lib/backends/memory/memory-backend.js';
import type { PushOptions } from '../../lib/queue/index.js';
import { queuesOver, StoringBackend } from '../support/backends/fake-backend.js';
import { mentions } from '../support/mentions.js';

@Job({ queue: 'mail', maxAttempts: 4, priority: 2, leaseSeconds: 30 })
class Send {
  constructor(readonly to: unknown) {}

  @Handle()
  handle(): void {}
}

@Job()
class Once {
  uniqueKey(): string {
    return 'k'.repeat(400);
  }

  handle(): void {}
}

@Job({ connection: 'ledger' })
class Book {
  handle(): void {}
}

const invalid = (...facts: (string | number)[]) => ({
  code: 'INVALID_QUEUE_ARGUMENT',
  message: expect.stringMatching(mentions(...facts)),
});

const long = 'x'.repeat(81);
const refusedOptions: readonly (readonly [string, unknown, string])[] = [
  ['no object', 7, 'options'],
  ['an unknown option', { delay: 3 }, 'delay'],
  ['metadata in a Map', { metadata: new Map([['a', '1']]) }, 'metadata'],
  ['an empty queue', { queue: '' }, 'queue'],
  ['a queue with a dot', { queue: 'a.b' }, 'queue'],
  ['a queue of 81 characters', { queue: long }, 'queue'],
  ['a queue that ends in a line break', { queue: 'mail\n' }, 'queue'],
  ['a queue that is a number', { queue: 3 }, 'queue'],
  ['a negative delay', { delaySeconds: -1 }, 'delaySeconds'],
  ['an infinite delay', { delaySeconds: Infinity }, 'delaySeconds'],
  ['a delay that is NaN', { delaySeconds: Number.NaN }, 'delaySeconds'],
  ['a delay beyond what a Date can hold', { delaySeconds: 1e300 }, 'delaySeconds'],
  ['a delay that is text', { delaySeconds: '3' }, 'delaySeconds'],
  ['negative attempts', { maxAttempts: -1 }, 'maxAttempts'],
  ['a fraction of an attempt', { maxAttempts: 1.5 }, 'maxAttempts'],
  ['a priority of 101', { priority: 101 }, 'priority'],
  ['a priority of -101', { priority: -101 }, 'priority'],
  ['a fractional priority', { priority: 0.5 }, 'priority'],
  ['an empty unique key', { uniqueKey: '' }, 'uniqueKey'],
  ['a unique key of 256 characters', { uniqueKey: 'k'.repeat(256) }, 'uniqueKey'],
  ['metadata that is a list', { metadata: [] }, 'metadata'],
  ['metadata with a number', { metadata: { a: 1 } }, 'metadata'],
  ['metadata of more than 4 KB', { metadata: { a: 'é'.repeat(2_049) } }, 'metadata'],
  ['metadata with half a character', { metadata: { a: '\ud800' } }, 'metadata'],
  ['a transaction where the backend cannot join one', { transaction: {} }, 'transaction'],
];

describe('push()', () => {
  it.each(refusedOptions)(
    'rejects %s before anything is serialized or sent',
    async (_title, options, place) => {
      const backend = new StoringBackend();
      let started = 0;
      const telemetry = { startPush: () => ({ end: () => {}, number: (started += 1) }) };
      const queue = queuesOver({ default: backend }, { telemetry }).default;
      // The argument is one that serialization would refuse: had it come that far, the error would be another.
      const pushed = queue.push(new Send(Number.NaN), options as PushOptions);
      await expect(pushed).rejects.toThrow(InvalidQueueArgumentException);
      await expect(pushed).rejects.toThrow(mentions(place));
      expect(backend.stored).toEqual([]);
      expect(started).toBe(0);
    },
  );

  it.each([
    ['a class', Send, ['new Send']],
    ['a class that is no job', Date, ['Date']],
    ['a plain object', { handle: () => {} }, ['@Job()']],
    ['null', null, ['null']],
    ['undefined', undefined, ['undefined']],
    ['a string', 'Send', ['string']],
    ['an instance of a class that is no job', new Date(), ['Date', '@Job()']],
  ])('rejects %s in place of a job, and says what it got', async (_title, job, facts) => {
    const backend = new StoringBackend();
    const pushed = queuesOver({ default: backend }).default.push(job as unknown as Send);
    await expect(pushed).rejects.toThrow(InvalidQueueArgumentException);
    await expect(pushed).rejects.toThrow(mentions(...facts));
    expect(backend.stored).toEqual([]);
  });

  it('records the time of each push, even if the clock goes back', async () => {
    const backend = new StoringBackend();
    const queue = queuesOver({ default: backend }).default;
    const times = [998, 999, 1_000, 1_007, 1_070, 1_003, 5].map((ms) => new Date(1_796_000_000_000 + ms));
    vi.useFakeTimers({ toFake: ['Date'] });
    onTestFinished(() => void vi.useRealTimers());
    for (const time of times) {
      vi.setSystemTime(time);
      await queue.push(new Send('a'));
    }
    const bodies = backend.stored.map(({ body }) => JSON.parse(body) as JobBody);
    expect(bodies.map(({ pushedAt }) => pushedAt)).toEqual(times.map((time) => time.toISOString()));
  });

  it('knows a job whose instance has a property named constructor', async () => {
    const backend = new StoringBackend();
    const job = Object.defineProperty(new Send('a'), 'constructor', { value: 'of ships' });
    await queuesOver({ default: backend }).default.push(job);
    expect(JSON.parse(backend.stored[0]?.body ?? '')).toMatchObject({ class: 'Send', args: { to: 'a' } });
  });

  it('checks the key that a job makes itself, and never shows it', async () => {
    const pushed = queuesOver({ default: new StoringBackend() }).default.push(new Once());
    await expect(pushed).rejects.toMatchObject(invalid('Once.uniqueKey()', 255, 400));
    await expect(pushed).rejects.not.toThrow('kkk');
  });

  it('sends nothing when an argument has no wire form', async () => {
    const backend = new StoringBackend();
    const pushed = queuesOver({ default: backend }).default.push(new Send(Number.NaN));
    await expect(pushed).rejects.toThrow(UnserializableJobException);
    expect(backend.stored).toEqual([]);
  });

  it('takes what is left out from the job, and an explicit null for the worker to decide', async () => {
    const backend = new StoringBackend();
    const queue = queuesOver({ default: backend }).default;
    const id = await queue.push(new Send('a'));
    await queue.push(new Send('a'), { maxAttempts: null, queue: 'other', priority: -3, delaySeconds: 1.5 });
    const [first, second] = backend.stored;
    expect(first).toMatchObject({ id, queue: 'mail', delaySeconds: 0 });
    expect(id).toMatch(/^[0-9a-f]{32}$/);
    expect(first?.header).toMatchObject({ v: 1, attempts: 0, priority: 2, rank: 2, leaseSeconds: 30 });
    expect(JSON.parse(first?.body ?? '')).toMatchObject({
      id,
      class: 'Send',
      args: { to: 'a' },
      maxAttempts: 4,
    });
    expect(second).toMatchObject({ queue: 'other', delaySeconds: 1.5, header: { priority: -3, rank: -3 } });
    expect(JSON.parse(second?.body ?? '')).toMatchObject({ maxAttempts: null });
  });

  it('rejects an option that the backend lacks, naming the backend', async () => {
    const backend = new StoringBackend({
      ...MEMORY_CAPABILITIES,
      priorityLevels: 'none',
      unique: false,
      maxPushDelaySeconds: 900,
    });
    const queue = queuesOver({ default: backend }).default;
    const job = new Send('a');
    await expect(queue.push(job, { priority: 0, delaySeconds: 901 })).rejects.toMatchObject(
      invalid('storing', 'delaySeconds', 900),
    );
    await expect(queue.push(job, { priority: 1 })).rejects.toMatchObject(invalid('storing', 'priority'));
    await expect(queue.push(job, { priority: 0, uniqueKey: 'a' })).rejects.toMatchObject(
      invalid('storing', 'uniqueKey'),
    );
    expect(backend.stored).toEqual([]);
  });

  it('returns null for a duplicate, and keeps only the digest of its key', async () => {
    const backend = new StoringBackend();
    backend.answer = () => ({ status: 'duplicate' });
    const id = await queuesOver({ default: backend }).default.push(new Send('a'), {
      uniqueKey: 'customer 7',
    });
    expect(id).toBeNull();
    expect(backend.stored[0]?.header.uniqueKey).toMatch(/^[0-9a-f]{64}$/);
  });

  it.each([new ServerRefused('refused'), new OutcomeUnknown('unknown')])(
    'passes on what the server did: %s',
    async (error) => {
      const backend = new StoringBackend();
      backend.answer = () => ({ status: error instanceof OutcomeUnknown ? 'unknown' : 'refused', error });
      await expect(queuesOver({ default: backend }).default.push(new Send('a'))).rejects.toBe(error);
    },
  );

  it('asks for metadata at each push; explicit keys win', async () => {
    const backend = new StoringBackend();
    let tenant = 0;
    const captureMetadata = () => ({ tenant: String((tenant += 1)), trace: 't' });
    const queue = queuesOver({ default: backend }, { captureMetadata }).default;
    await queue.push(new Send('a'));
    await queue.push(new Send('a'), { metadata: { trace: 'mine' } });
    const metadata = backend.stored.map((job) => (JSON.parse(job.body) as { metadata: unknown }).metadata);
    expect(metadata).toEqual([
      { tenant: '1', trace: 't' },
      { tenant: '2', trace: 'mine' },
    ]);
  });

  it('lets telemetry send keys along, but never lets it refuse or change a push', async () => {
    const backend = new StoringBackend();
    const carriers = [{ traceparent: '00-1' }, { traceparent: 'x'.repeat(5_000) }];
    const warned: string[] = [];
    const telemetry = {
      startPush: () => {
        const carrier = carriers.shift();
        if (carrier === undefined) throw new Error('broken');
        return {
          carrier,
          end: () => {
            throw new Error('broken');
          },
        };
      },
    };
    const reporter = { warn: (message: string) => void warned.push(message), error: () => {} };
    const queue = queuesOver({ default: backend }, { telemetry, reporter }).default;
    for (let count = 0; count < 3; count += 1) await queue.push(new Send('a'), { metadata: { a: 'b' } });
    const metadata = backend.stored.map((job) => (JSON.parse(job.body) as { metadata: unknown }).metadata);
    expect(metadata).toEqual([{ traceparent: '00-1', a: 'b' }, { a: 'b' }, { a: 'b' }]);
    expect(warned).toHaveLength(3);
  });
});

describe('a job that names a connection', () => {
  it('is routed there by the queue default', async () => {
    const backends = { default: new StoringBackend(), ledger: new StoringBackend() };
    const queues = queuesOver(backends);
    await queues.default.push(new Book());
    await queues.ledger.push(new Book());
    expect(backends.default.stored).toHaveLength(0);
    expect(backends.ledger.stored).toHaveLength(2);
  });

  it('is refused by every other queue', async () => {
    const queues = queuesOver({
      default: new StoringBackend(),
      ledger: new StoringBackend(),
      third: new StoringBackend(),
    });
    await expect(queues.third.push(new Book())).rejects.toMatchObject(invalid('Book', 'ledger', 'third'));
    await expect(queues.third.pushMany([new Book()])).rejects.toMatchObject(invalid('Book', 'ledger'));
  });

  it('is refused with the known names where there is no such connection', async () => {
    const queues = queuesOver({ default: new StoringBackend() });
    await expect(queues.default.push(new Book())).rejects.toMatchObject(invalid('ledger', 'default'));
  });
});

describe('pushMany()', () => {
  it('returns ids in order and null for a duplicate', async () => {
    const backend = new StoringBackend();
    backend.answer = (_job, index) => ({ status: index === 1 ? 'duplicate' : 'applied' });
    const ids = await queuesOver({ default: backend }).default.pushMany([
      new Send('a'),
      { job: new Send('b'), delaySeconds: 5 },
      new Send('c'),
    ]);
    expect(ids).toEqual([backend.stored[0]?.id, null, backend.stored[2]?.id]);
    expect(backend.stored.map((job) => job.delaySeconds)).toEqual([0, 5, 0]);
  });

  it('checks every entry before it sends the first, and names the one that is wrong', async () => {
    const backend = new StoringBackend();
    const { default: queue } = queuesOver({ default: backend });
    const wrong = [new Send('a'), { job: new Send('b'), priority: 999 }];
    await expect(queue.pushMany(wrong)).rejects.toMatchObject(invalid('[1]', 'priority'));
    await expect(queue.pushMany([new Send('a'), new Send(Number.NaN)])).rejects.toThrow(
      UnserializableJobException,
    );
    expect(backend.stored).toEqual([]);
  });

  it('rejects more than one step holds, and names the limit', async () => {
    const { default: queue } = queuesOver({ default: new StoringBackend() });
    const job = new Send('x'.repeat(1_024 * 1_024));
    await expect(queue.pushMany(Array.from({ length: 10_001 }, () => new Send('a')))).rejects.toMatchObject(
      invalid(10_000, 10_001),
    );
    await expect(queue.pushMany(Array.from({ length: 8 }, () => job))).rejects.toMatchObject(
      invalid(8_388_608),
    );
  });

  it('rejects jobs of two connections', async () => {
    const queues = queuesOver({ default: new StoringBackend(), ledger: new StoringBackend() });
    await expect(queues.default.pushMany([new Send('a'), new Book()])).rejects.toMatchObject(
      invalid('default', 'ledger'),
    );
  });

  it('has an outcome for each entry when some were not stored', async () => {
    const backend = new StoringBackend({ ...MEMORY_CAPABILITIES, atomicPushMany: false });
    const error = new OutcomeUnknown('no answer');
    backend.answer = (_job, index) => (index === 1 ? { status: 'unknown', error } : { status: 'applied' });
    const pushed = queuesOver({ default: backend }).default.pushMany([new Send('a'), new Send('b')]);
    const failure: unknown = await pushed.catch((caught: unknown) => caught);
    expect(failure).toBeInstanceOf(PushManyException);
    expect(failure).toMatchObject({
      outcomes: [{ status: 'applied' }, { status: 'unknown', error }],
      cause: error,
    });
  });

  it.each([undefined, null, new Send('a'), 'text'])('rejects what is no list: %s', async (entries) => {
    const { default: queue } = queuesOver({ default: new StoringBackend() });
    await expect(queue.pushMany(entries as never)).rejects.toThrow(InvalidQueueArgumentException);
    await expect(queue.chain(entries as never)).rejects.toThrow(InvalidQueueArgumentException);
  });

  it('stores nothing for an empty list', async () => {
    const backend = new StoringBackend();
    expect(await queuesOver({ default: backend }).default.pushMany([])).toEqual([]);
    expect(backend.options).toEqual([]);
  });
});

describe.each(['pushMany', 'chain'] as const)('the options of %s()', (method) => {
  const transaction = { name: 'open' };

  function setUp(transactionalPush = true) {
    const backend = new StoringBackend({ ...MEMORY_CAPABILITIES, transactionalPush });
    const { default: queue } = queuesOver({ default: backend });
    /** The options that each job was stored with, as a job or as a later step of a chain. */
    const applied = () =>
      backend.stored.flatMap(({ queue: name, delaySeconds, header, body }) => {
        const { maxAttempts, metadata, chain } = JSON.parse(body) as JobBody;
        return [{ queue: name, delaySeconds, priority: header.priority, maxAttempts, metadata }, ...chain];
      });
    return { backend, queue, applied };
  }

  it('are defaults that override the job and that an entry overrides', async () => {
    const { queue, applied } = setUp();
    const defaults = {
      queue: 'bulk',
      delaySeconds: 60,
      priority: 7,
      maxAttempts: 9,
      metadata: { a: '1', b: '1' },
    };
    const own = { queue: 'own', delaySeconds: 0, priority: 0, maxAttempts: null };
    await queue[method](
      [
        new Send('a'),
        { job: new Send('b'), ...own, metadata: { b: '2' } },
        { job: new Send('c'), queue: undefined, maxAttempts: undefined, metadata: undefined },
      ],
      defaults,
    );
    expect(applied()).toMatchObject([defaults, { ...own, metadata: { a: '1', b: '2' } }, defaults]);
  });

  it.each([
    ...refusedOptions.filter(([, , named]) => named !== 'transaction'),
    ['null', null, 'options'],
    ['a shared key', { uniqueKey: 'k' }, 'uniqueKey'],
  ])('are rejected for %s, even if there are no entries', async (_name, options, named) => {
    const { queue, backend } = setUp();
    for (const entries of [[new Send('a')], []]) {
      await expect(queue[method](entries, options as never)).rejects.toMatchObject(invalid(named));
    }
    expect(backend.stored).toEqual([]);
  });

  it.each([{ delay: 3 }, { queue: null }, { metadata: 'text' }])(
    'do not hide %j in an entry',
    async (own) => {
      const pushed = setUp().queue[method]([{ job: new Send('a'), ...own } as never], {
        queue: 'bulk',
        metadata: { a: '1' },
      });
      await expect(pushed).rejects.toMatchObject(invalid('[0]', ...Object.keys(own)));
    },
  );

  it('include the transaction of the entries, also an inherited one', async () => {
    const { queue, backend } = setUp();
    const entry = { job: new Send('a'), transaction };
    await queue[method]([entry, entry]);
    await queue[method]([entry, { job: new Send('b'), transaction: undefined }], { transaction });
    await queue[method]([Object.create(entry)]);
    expect(backend.options).toEqual([{ transaction }, { transaction }, { transaction }]);
  });

  it('are rejected if they mix transactions, or if the backend has none', async () => {
    const { queue, backend } = setUp();
    const entry = { job: new Send('a'), transaction };
    for (const push of [
      () => queue[method]([new Send('b'), entry]),
      () => queue[method]([entry, { job: new Send('b'), transaction: {} }]),
      () => queue[method]([entry], { transaction: {} }),
      () => setUp(false).queue[method]([entry]),
    ]) {
      await expect(push()).rejects.toMatchObject(invalid('transaction'));
    }
    expect(backend.stored).toEqual([]);
  });
});

it('stores a whole chain in the transaction of its first step, which pushMany() does not assume', async () => {
  const backend = new StoringBackend({ ...MEMORY_CAPABILITIES, transactionalPush: true });
  const { default: queue } = queuesOver({ default: backend });
  const transaction = { name: 'open' };
  const entries = [{ job: new Send('a'), transaction }, new Send('b')];
  await expect(queue.pushMany(entries)).rejects.toMatchObject(invalid('[1]', 'transaction'));
  await queue.chain(entries);
  expect(backend.options).toEqual([{ transaction }]);
});
