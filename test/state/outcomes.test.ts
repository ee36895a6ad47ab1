// What a built-in backend does for lazy jobs (ADR 0094): the claim in a lease, the mark, and the outcomes.
import { expect, it, vi } from 'vitest';
import {
  type ClaimedItem,
  type ClaimedMessage,
  FIRST_DELIVERY_SERIAL,
  type NewOutcome,
  type OutcomeQuery,
  type Settlement,
  tagOfQueue,
} from '../../lib/contract/index.js';
import { idOf, SETTLEMENTS } from '../support/backends/jobs.js';
import { describeWithLazyJobs, type LazyQueue } from '../support/lazy-jobs.js';
import { LONG } from '../support/long.js';
import { Random } from '../support/random.js';

const CLAIM = `[1,"run","o'hara\\\\%1",null]`;
const ODD_TEXT = `'"\\\n\t é😀\0\x1e`;

const reserve = ({ backend, name }: LazyQueue, limit = 100, leaseClaim = CLAIM) =>
  backend.reserve([name], limit, { leaseClaim }) as Promise<ClaimedItem[]>;

function ackOf(item: ClaimedItem, outcome: Partial<NewOutcome> = {}): Settlement {
  const whole = { id: idOf(item), finishedAt: 1_000, keptMs: 60_000, value: 'value', ...outcome };
  return { operation: 'ack', receipt: item.receipt, followUps: [], outcome: whole };
}

const settle = async ({ backend }: LazyQueue, ...settlements: Settlement[]) =>
  (await backend.settle(settlements)).map(({ status }) => status);

const find = async ({ backend }: LazyQueue, id: string) => (await backend.outcomes.find([id])).records[0];

async function mark(queue: LazyQueue, id: string, serial?: number) {
  serial ??= ((await find(queue, id)) as ClaimedMessage).header?.serial as number;
  const writes = [{ kind: 'job', name: id, ifVersion: null, put: { version: '1', value: '{}' } }];
  return (await queue.backend.commit({ writes, marks: [{ queue: queue.name, id, serial }] })).status;
}

/** Appends an outcome for each time, and returns their ids. */
async function append(queue: LazyQueue, times: number[], outcome: Partial<NewOutcome> = {}) {
  await queue.pushMany(times.length);
  const items = await reserve(queue, times.length);
  await settle(queue, ...items.map((item, index) => ackOf(item, { finishedAt: times[index], ...outcome })));
  return items.map(idOf);
}

describeWithLazyJobs('a backend with lazy jobs', (open) => {
  it.concurrent('keeps the claim of the first lease, also after that has ended', async (context) => {
    const queue = open(context);
    const { id } = await queue.push();
    expect(await find(queue, id)).toMatchObject({ id, state: 'ready', claim: null });
    const [item] = await queue.producer.backend.reserve([queue.name], 1, { leaseClaim: CLAIM } as object);
    expect(item).toMatchObject({ hasLeaseClaim: true });
    await settle(queue, SETTLEMENTS.extend(item?.receipt));
    expect(await find(queue, id)).toMatchObject({ state: 'reserved', claim: CLAIM });
    await queue.expireLease(queue.producer);
    const [again] = await reserve(queue, 1, '[2]');
    expect(again?.header?.serial).toBeGreaterThan(FIRST_DELIVERY_SERIAL);
    expect(await find(queue, id)).toMatchObject({ state: 'reserved', claim: CLAIM });
    expect(await settle(queue, ackOf(item!))).toEqual(['stale']);
  });

  it.concurrent('gives a requeued job no second first delivery', async (context) => {
    const queue = open(context);
    await queue.push();
    await settle(queue, SETTLEMENTS.release((await reserve(queue))[0]?.receipt));
    expect((await reserve(queue))[0]?.header?.serial).toBeGreaterThan(FIRST_DELIVERY_SERIAL);
  });

  it.concurrent('replaces the message with its outcome, once', async (context) => {
    const queue = open(context);
    const { id } = await queue.push();
    const [item] = await reserve(queue);
    expect(await settle(queue, ackOf(item!, { value: ODD_TEXT }))).toEqual(['applied']);
    expect(await settle(queue, ackOf(item!, { value: 'again' }))).toEqual(['stale']);
    const { now, records } = await queue.backend.outcomes.find([id, id.replace(/....$/, 'abcd'), id]);
    const outcome = {
      id,
      queue: queue.name,
      finishedAt: 1_000,
      value: ODD_TEXT,
      expiresAt: expect.any(Number),
    };
    expect(records).toEqual([outcome, null, outcome]);
    expect((records[0] as { expiresAt: number }).expiresAt - now).toSatisfy((ms) => ms > 0 && ms <= 60_000);
    expect(await queue.backend.count(queue.name)).toMatchObject({ ready: 0, reserved: 0 });
  });

  it.concurrent('appends no outcome for a lease without a claim', async (context) => {
    const queue = open(context);
    const { id } = await queue.push();
    const [item] = await queue.backend.reserve([queue.name], 1);
    expect(await settle(queue, ackOf(item!))).toEqual(['stale']);
    expect(await find(queue, id)).toMatchObject({ state: 'reserved' });
  });

  it.concurrent.for([{}, { group: 'acme' }])(
    'adds a claim to a lease that has none and no mark (%j)',
    async (options, context) => {
      const queue = open(context);
      const ids = await queue.pushMany(3, options);
      const items: ClaimedItem[] = [];
      while (items.length < 3) items.push(...(await queue.backend.reserve([queue.name], 3)));
      const claiming = (claim: string) =>
        items.map(({ receipt }): Settlement => ({ operation: 'extend', receipt, seconds: 60, claim }));
      expect(await mark(queue, ids[1]!)).toBe('applied');
      expect(await settle(queue, ...claiming(CLAIM))).toEqual(['applied', 'stale', 'applied']);
      expect(await settle(queue, ...claiming('[2]'))).toEqual(['stale', 'stale', 'stale']);
      expect(await settle(queue, SETTLEMENTS.extend(items[0]?.receipt))).toEqual(['applied']);
      expect(await find(queue, ids[0]!)).toMatchObject({ state: 'reserved', claim: CLAIM });
      expect(await mark(queue, ids[2]!)).toBe('applied');
      expect(await settle(queue, ...items.map((item) => ackOf(item)))).toEqual(['applied', 'stale', 'stale']);
    },
  );

  it.concurrent.for([{}, { delaySeconds: 0.001 }, { priority: 2 }, { group: 'acme' }])(
    'marks a waiting job, which keeps its place and has no first delivery (%j)',
    async (options, context) => {
      const queue = open(context);
      const ids: string[] = [];
      while (ids.length < 3) ids.push((await queue.push('job', options)).id);
      expect(await mark(queue, ids[1]!)).toBe('applied');
      const items: ClaimedItem[] = [];
      while (items.length < 3) items.push(...(await reserve(queue)));
      expect(items.map(idOf)).toEqual(ids);
      expect(items.map(({ header }) => Number(header?.serial) > FIRST_DELIVERY_SERIAL)).toEqual([
        false,
        true,
        false,
      ]);
    },
  );

  it.concurrent('creates no record if the message to mark has changed or gone', async (context) => {
    const queue = open(context);
    const { id } = await queue.push();
    const [item] = await reserve(queue);
    expect(await mark(queue, id, 0)).toBe('conflict');
    expect(await settle(queue, ackOf(item!))).toEqual(['applied']);
    expect(await mark(queue, id, Number(item?.header?.serial))).toBe('conflict');
    expect(await queue.homeOf(id)).toBe('outcome');
  });

  it.concurrent('leaves the message alone if its record exists', async (context) => {
    const queue = open(context);
    const { id } = await queue.push();
    await mark(queue, id);
    const before = await find(queue, id);
    expect(await mark(queue, id)).toBe('conflict');
    expect(await find(queue, id)).toEqual(before);
  });

  // These are not concurrent, because a reserve takes the acks of its tick.
  for (const size of [1, 5])
    for (const way of ['alone', 'with a reserve'])
      it.for(['none', 'marked', 'requeued'])(
        `keeps the other outcomes of ${size} acks ${way}, when one is stale: %s`,
        async (stale, context) => {
          const queue = open(context);
          await queue.pushMany(size);
          await queue.push('untracked', { track: false });
          await queue.pushMany(size + 3);
          // On SQL, the shortest statements run only within milliseconds of the previous reserve.
          vi.useFakeTimers({ toFake: ['performance'] });
          context.onTestFinished(() => void vi.useRealTimers());
          const items = await reserve(queue, size === 1 ? 1 : size + 1);
          const [first] = items as [ClaimedItem];
          if (stale === 'marked') await mark(queue, idOf(first));
          if (stale === 'requeued') await settle(queue, SETTLEMENTS.defer(first.receipt));
          const acks = items.map((item, at) =>
            at < size ? ackOf(item, { value: `${at}` }) : SETTLEMENTS.ack(item.receipt),
          );
          const acking = Promise.all(acks.map((ack) => settle(queue, ack)));
          const next = way === 'alone' ? [] : await reserve(queue, size);
          const isStale = (at: number) => at === 0 && stale !== 'none';
          expect((await acking).flat()).toEqual(items.map((_, at) => (isStale(at) ? 'stale' : 'applied')));
          const { records } = await queue.backend.outcomes.list(queue.name, {
            isNewestFirst: false,
            limit: 99,
          });
          expect(Object.fromEntries(records.map(({ id, value }) => [id, value]))).toEqual(
            Object.fromEntries(
              items.slice(0, size).flatMap((item, at) => (isStale(at) ? [] : [[idOf(item), `${at}`]])),
            ),
          );
          expect(next).toHaveLength(way === 'alone' ? 0 : size);
          for (const item of next.slice(1))
            expect(await find(queue, idOf(item))).toMatchObject({ claim: CLAIM });
          if (stale === 'marked')
            expect(await settle(queue, SETTLEMENTS.ack(first.receipt))).toEqual(['applied']);
        },
      );

  // On Redis, only a locator leads to the message. Other searches have a scan to fall back on.
  it.concurrent.for([1, 2, 3])(
    'finds each message wherever it has moved (seed %i)',
    async (seed, context) => {
      const queue = open(context);
      const { backend, admin, name } = queue;
      const random = new Random(seed);
      const pick = <Item>(items: readonly Item[]) => random.pick(items);
      const [ids, held] = [new Set<string>(), [] as ClaimedItem[]];
      const end = async (settlementOf: (item: ClaimedItem) => Settlement) => {
        const item = held.shift();
        const settlement = item && settlementOf(item);
        const isApplied = settlement && (await settle(queue, settlement))[0] === 'applied';
        if (isApplied && settlement.operation === 'fail') await admin.failed.retry(idOf(item));
        if (isApplied && settlement.operation === 'ack') ids.delete(idOf(item));
      };
      const push = async () => {
        const options = {
          group: pick([undefined, 'a', 'b']),
          priority: pick([0, 0, 5, -5]),
          delaySeconds: pick([0, 0, 0.001, 60]),
        };
        for (const id of await queue.pushMany(pick([1, 3]), options)) ids.add(id);
      };
      const chunks = { sizes: new Map([['PlainJob', 2]]), maxTurns: 2, maxItems: 4 };
      const operations = [
        push,
        async () => held.push(...(await reserve(queue, 2))),
        async () => held.push(...(await backend.reserve([name, `${name}-other`], 2))),
        async () => held.push(...(await backend.reserve([name], 2, { chunks }))),
        () => end(({ receipt }) => SETTLEMENTS[pick(['ack', 'release', 'defer', 'fail'])](receipt)),
        () => end(({ receipt }) => SETTLEMENTS[pick(['ack', 'release', 'defer', 'fail'])](receipt)),
        () => end(({ receipt }) => ({ operation: 'extend', receipt, seconds: 0.001 })),
        () => backend.promoteJob(name, pick([...ids, 'none'])),
        () => backend.rescheduleJob?.(name, pick([...ids, 'none']), { delaySeconds: pick([0, 60]) }),
        () => ids.size > 0 && mark(queue, pick([...ids])),
        () => admin[pick(['pauseGroup', 'resumeGroup'] as const)](name, 'a'),
        () =>
          admin.setLimits(
            name,
            pick([{ concurrency: 5 }, { concurrency: null }, { perGroup: { concurrency: 1 } }]),
          ),
      ];
      for (let step = 0; step < (LONG ? 500 : 60); step += 1) {
        const operation = step < 4 ? push : pick(operations);
        await operation();
        const { records } = await backend.outcomes.find([...ids]);
        expect(
          records.map((each) => each?.id),
          `${step}: ${operation}`,
        ).toEqual([...ids]);
      }
    },
  );

  it.concurrent('lists outcomes by time and id, from a place or an offset', async (context) => {
    const queue = open(context);
    const times = [30, 10, 20, 20, 20];
    const all = (await append(queue, times))
      .map((id, index) => ({ id, finishedAt: times[index]! }))
      .sort((a, b) => a.finishedAt - b.finishedAt || (a.id < b.id ? -1 : 1));
    for (const isNewestFirst of [false, true]) {
      const list = async (query: Partial<OutcomeQuery>) =>
        (await queue.backend.outcomes.list(queue.name, { isNewestFirst, limit: 9, ...query })).records;
      const expected = isNewestFirst ? all.toReversed() : all;
      expect(await list({})).toMatchObject(expected.map((each) => ({ ...each, value: 'value' })));
      expect(await list({ isBrief: true, limit: 1 })).toMatchObject([{ ...expected[0], value: '' }]);
      expect(await list({ offset: 1, limit: 2 })).toMatchObject(expected.slice(1, 3));
      for (const [index, after] of expected.entries())
        expect(await list({ after })).toMatchObject(expected.slice(index + 1));
      const absent = { finishedAt: 20, id: (isNewestFirst ? 'f' : '0').repeat(32) };
      expect(await list({ after: absent })).toMatchObject(expected.slice(1));
    }
  });

  it.concurrent('keeps the outcomes of two queues apart, even if those have one tag', async (context) => {
    const [one, other] = [open(context), open(context)];
    let suffix = 0;
    while (tagOfQueue(`${other.name}-${suffix}`) !== tagOfQueue(one.name)) suffix += 1;
    const ids = await append(one, [20, 10]);
    // The backend has now seen the tag without the second queue.
    await find(one, ids[0]!);
    Object.assign(other, { name: `${other.name}-${suffix}` });
    const [[id], waiting] = [await append(other, [30]), await other.push()];
    const { outcomes } = one.backend;
    const names = [one.name, other.name];
    expect((await outcomes.find([id!, ids[0]!, waiting.id])).records).toMatchObject([
      { queue: other.name, finishedAt: 30 },
      { queue: one.name, finishedAt: 20 },
      { queue: other.name, state: 'ready' },
    ]);
    const oldest = (await outcomes.oldest()).records.filter(({ queue }) => names.includes(queue));
    expect(oldest.map((each) => each.id).sort()).toEqual([ids[1], id].sort());
    expect([await outcomes.count(names), await outcomes.count([other.name])]).toEqual([3, 1]);
    await outcomes.remove(one.name, [ids[0]!, id!]);
    await outcomes.remove(one.name, []);
    expect(await one.homesOf([...ids, id!])).toEqual(['', 'outcome', 'outcome']);
    expect(await outcomes.count(names)).toBe(2);
  });
});
