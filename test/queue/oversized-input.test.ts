// @module-tag no-server
import { describe, expect, it } from 'vitest';
import { MAX_BODY_BYTES } from '../../lib/contract/index.js';
import { Arg, encodeArguments, Job, jobDefinition, SizeBudget } from '../../lib/jobs/index.js';
import { failureOf } from '../../lib/queue/index.js';
import type { Queue } from '../../lib/api/index.js';
import { redactor } from '../support/secrets.js';
import { open } from '../support/batch-fixture.js';

// Each input is small in memory, and takes gigabytes if it is copied before it is counted.

function jobOf(name: string, ...declared: [unknown] | []) {
  class Carry {
    constructor(readonly value: unknown) {}
    handle(): void {}
  }
  if (declared.length > 0) Arg(declared[0] as never)(Carry, undefined, 0 as never);
  Job({ name, args: ['value'] })(Carry);
  return (value: unknown) => new Carry(value);
}

class Pair {
  constructor(
    readonly left: unknown,
    readonly right = left,
  ) {}
}

const plain = jobOf('Plain');
const tagged = jobOf('Tagged', Pair);
const entries = jobOf('Entries', { encode: (map: Map<unknown, unknown>) => [...map], decode: String });
const checked = jobOf('Checked', { '~standard': { validate: (value: unknown) => ({ value }) } });

const TEXT = 'x'.repeat(200_000);
const times = <T>(count: number, value: T): T[] => Array<T>(count).fill(value);
const named = <T>(count: number, value: T) => Object.fromEntries(times(count, value).entries());
const doubled = (
  levels: number,
  leaf: unknown = 0,
  pair = (part: unknown): unknown => [part, part],
): unknown => (levels === 0 ? leaf : pair(doubled(levels - 1, leaf, pair)));

type Case = [string, (queue: Queue) => Promise<unknown>];

describe('oversized input', () => {
  it.for<Case>([
    ['shared arrays', (queue) => queue.push(plain(doubled(31)))],
    ['shared arrays after a date', (queue) => queue.push(plain([new Date(), doubled(30)]))],
    ['shared instances', (queue) => queue.push(tagged(doubled(15, TEXT, (part) => new Pair(part))))],
    ['shared fractions', (queue) => queue.push(plain(times(2_800, times(2_800, Math.PI))))],
    ['a shared buffer', (queue) => queue.push(tagged(times(9_000, Buffer.alloc(1e6))))],
    ['a huge bigint', (queue) => queue.push(tagged(1n << 200_000_000n))],
    ['a sparse array', (queue) => queue.push(plain(Object.assign([0], { length: 4e9 })))],
    ['the output of a codec', (queue) => queue.push(entries(new Map(times(9_000, TEXT).entries())))],
    ['the input of a schema', (queue) => queue.push(checked(doubled(31)))],
    ['a debounced job', (queue) => queue.push(plain(doubled(31)), { debounce: { key: 'k', seconds: 1 } })],
    ['a long chain', (queue) => queue.chain(times(1e6, plain(1)))],
    ['a chain that shares a string', (queue) => queue.chain(times(250, plain(times(36, TEXT))))],
    ['a long chain as a callback', (queue) => queue.batch([], { onFinish: { chain: Array(1e9) } })],
  ])('is rejected as one job: %s', async ([, push]) => {
    const { queue, calls } = await open();
    await expect(push(queue)).rejects.toMatchObject({ code: 'UNSERIALIZABLE_JOB' });
    expect(calls).toEqual([]);
  });

  it.for<Case>([
    ['metadata', (queue) => queue.push(plain(1), { metadata: named(9_000, TEXT) })],
    ['pushMany()', (queue) => queue.pushMany(times(9_000, plain(TEXT)))],
    ['a sparse list', (queue) => queue.pushMany(Array(4e9))],
    ['a list with a hole', (queue) => queue.pushMany(Array(1))],
    ['a batch', (queue) => queue.batch(times(50_000, plain(doubled(15))))],
    ['a batch of chains', (queue) => queue.batch(times(400_000, { chain: times(250, plain(1)) }))],
    ['add()', async (queue) => (await queue.batch([], { open: true })).add(times(50_000, plain(TEXT)))],
    [
      'shared dependencies',
      (queue) => queue.flow<string>(named(20_000, { job: plain(1), after: Object.keys(named(10_000, 0)) })),
    ],
  ])('is rejected as one call: %s', async ([, push]) => {
    const { queue } = await open();
    await expect(push(queue)).rejects.toMatchObject({ code: 'INVALID_QUEUE_ARGUMENT' });
    expect(await queue.size()).toBe(0);
  });

  it('is described briefly when it is thrown', () => {
    const nested = doubled(31);
    for (const thrown of [
      new Error('☃x'.repeat(2e8)),
      Object.assign(new Error(), { message: nested }),
      { errors: nested },
      1n << 200_000_000n,
    ])
      expect(JSON.stringify(failureOf(thrown, 'fatal', redactor(['secret']))).length).toBeLessThan(10_000);
  });
});

describe('large input within the limits', () => {
  it('is stored up to the last byte', async () => {
    const { queue, servers } = await open();
    await queue.push(plain(''));
    const [empty] = await servers.jobs.reserve(['default'], 1);
    const room = MAX_BODY_BYTES - (empty?.body.length ?? 0);
    await queue.push(plain('x'.repeat(room)));
    await expect(queue.push(plain('x'.repeat(room + 1)))).rejects.toMatchObject({
      code: 'UNSERIALIZABLE_JOB',
    });
  });

  it('is never counted as larger than its JSON, and keeps its shared parts', () => {
    const part = {
      n: [0, -1, 999, 1e21, 0.5, -12.34, 0.1 + 0.2, 1e-7],
      is: [true, false, null],
      '': '',
      a: [],
      o: {},
      no: undefined,
    };
    const value = [
      times(2_000, part),
      doubled(8, part),
      new Date(0),
      10n,
      Buffer.from('ab'),
      new Pair({ $date: 1 }),
    ];
    const job = tagged(value);
    const definition = jobDefinition(job.constructor as never);
    const { args } = encodeArguments(definition, job);
    expect(args['value']).toMatchObject({ 0: JSON.parse(JSON.stringify(value[0])) });
    const budget = new SizeBudget(JSON.stringify(args['value']).length);
    expect(encodeArguments(definition, job, budget).args).toEqual(args);
  });

  it('checks the depth of a shared part wherever it appears', async () => {
    const { queue } = await open();
    const part = doubled(20, TEXT, (inner) => [inner]);
    const pushing = queue.push(plain([TEXT, part, doubled(20, part, (inner) => [inner])]));
    await expect(pushing).rejects.toMatchObject({ code: 'UNSERIALIZABLE_JOB' });
  });

  it('is stored as it was when a codec reuses its output', async () => {
    const scratch: unknown[] = [TEXT];
    const reusing = jobOf('Reusing', { encode: (n: number) => ((scratch[1] = n), scratch), decode: String });
    const { queue, servers } = await open();
    await queue.chain([1, 2, 3].map(reusing));
    const [first] = await servers.jobs.reserve(['default'], 1);
    expect(JSON.parse(String(first?.body)).chain).toMatchObject(
      [2, 3].map((n) => ({ args: { value: [TEXT, n] } })),
    );
  });

  it('is stored if only the first job of a list is large', async () => {
    const { queue } = await open();
    await queue.pushMany([plain(TEXT), ...times(1_000, plain(1))]);
    expect(await queue.size()).toBe(1_001);
  });
});
