import type { ChunkRequest, JobBody } from '../../contract/index.js';
import { topic } from './conformance-case.js';
import { expectSame } from './expect.js';
import { Note, Parcel } from './fixtures.js';
import { pauseFor, pushGrouped } from './groups.cases.js';
import type { Session } from './session.js';

const NOTE = 'conformance.note';

const chunked = topic('chunks', { groups: true, chunkTurns: true });

/** Notes come in chunks of three, and parcels alone. Returns the first two characters of each job's text. */
async function reserve(s: Session, limit: number, request: Partial<ChunkRequest> = {}): Promise<string[]> {
  const chunks = { sizes: new Map([[NOTE, 3]]), maxItems: limit + 2, maxTurns: limit, ...request };
  return (await s.backend.reserve([s.queue], limit, { chunks })).map(({ body }) => {
    const { args } = JSON.parse(Buffer.from(body).toString()) as JobBody;
    return String(args['text'] ?? args['contents']).slice(0, 2);
  });
}

/** Expects these turns in any order, because the contract does not say which group goes first. */
async function expectRound(s: Session, ...turns: string[]): Promise<void> {
  const found: string[] = [];
  while (found.length < turns.length) found.push((await reserve(s, 1)).join(' '));
  expectSame(found.toSorted(), turns, 'the turns of a round');
}

const filling = (group: string | undefined, missing: number): Partial<ChunkRequest> => ({
  partial: { group, name: NOTE, missing },
});

const LIMITS_OF_TWO = Object.entries({ concurrency: 2, rate: { max: 1, perSeconds: 100, burst: 2 } });

export const chunkTurnCases = [
  chunked('a turn is one chunk, or one job without a chunk size', async (s) => {
    await pushGrouped(s, 'a1', 'a2', 'a3', 'a4', '-1', '-2', '-3', '-4', 'b1', 'b2');
    for (const text of ['c1', 'c2']) await s.push(new Parcel(text), { group: 'c' });
    await expectRound(s, '-1 -2 -3', 'a1 a2 a3', 'b1 b2', 'c1');
    expectSame((await reserve(s, 10)).toSorted(), ['-4', 'a4', 'c2'], 'the remaining jobs');
  }),

  chunked('a turn passes over other jobs of its group, which keep their places', async (s) => {
    for (const n of [1, 2, 3, 4]) {
      await s.push(`a${n}`.padEnd(n * 1_000), { group: 'a' });
      await s.push(new Parcel(`p${n}`), { group: 'a' });
    }
    expectSame(await reserve(s, 4), ['a1', 'a2', 'a3', 'p1'], 'the first two turns');
    expectSame(await reserve(s, 10), ['p2', 'p3', 'a4', 'p4'], 'the remaining jobs');
  }),

  chunked('the jobs without a group keep their order', async (s) => {
    await pushGrouped(s, 'a1', 'a2', 'a3', 'a4', '-1', '-2');
    await s.push(new Parcel('p1'));
    await s.push('-3');
    await expectRound(s, '-1 -2', 'a1 a2 a3');
    await expectRound(s, 'a4', 'p1');
  }),

  chunked('maxItems cuts a turn short, and its chunk is filled before the next turn', async (s) => {
    for (const name of ['a', 'é', '-']) await pushGrouped(s, ...[1, 2, 3, 4].map((n) => name + n));
    for (let turn = 0; turn < 3; turn += 1) {
      const first = await reserve(s, 1, { maxItems: 1 });
      const name = first.join().charAt(0);
      const rest = await reserve(s, 1, filling(name === '-' ? undefined : name, 2));
      expectSame([first, rest], [[`${name}1`], [`${name}2`, `${name}3`]], 'the parts of a chunk');
    }
  }),

  chunked('maxTurns counts short turns, and the one that fills a chunk', async (s) => {
    await pushGrouped(s, 'a1', 'b1', 'c1', 'd1');
    expectSame(await reserve(s, 9, { ...filling('c', 2), maxTurns: 1 }), ['c1'], 'the rest of the chunk');
    expectSame((await reserve(s, 9, { ...filling('c', 1), maxTurns: 2 })).length, 2, 'the number of jobs');
  }),

  chunked('a partial chunk gets nothing from a paused or unknown group', async (s) => {
    await pushGrouped(s, 'a1', 'b1');
    await pauseFor(s, 'a', 100);
    expectSame(await reserve(s, 1, filling('a', 2)), ['b1'], 'the jobs that may start');
    await pushGrouped(s, 'b2');
    expectSame(await reserve(s, 1, filling('c', 2)), ['b2'], 'the jobs that may start');
  }),

  chunked('a turn is full when the jobs of many groups become due together', async (s) => {
    const { queue, delaySeconds } = s;
    await s.api.pushMany(
      Array.from({ length: 300 }, (_, n) => ({ job: new Note('due'), queue, delaySeconds, group: n % 100 })),
    );
    await s.passDelay();
    expectSame((await reserve(s, 1)).length, 3, 'the number of jobs');
  }),

  chunked('a large chunk is one turn', async (s) => {
    await s.fill(1_020, { group: 'a' });
    const texts = await reserve(s, 1_500, { sizes: new Map([[NOTE, 1_010]]), maxTurns: 1 });
    expectSame(texts.length, 1_010, 'the number of jobs');
  }),

  ...LIMITS_OF_TWO.flatMap(([name, value]) => [
    chunked(`the ${name} of the queue ends a turn`, { limits: { [name]: value } }, async (s) => {
      await pushGrouped(s, 'a1', 'a2', 'a3');
      await expectRound(s, 'a1 a2');
      expectSame(await reserve(s, 1, filling('a', 1)), [], 'the jobs beyond the limit');
    }),

    chunked(`the ${name} of a group ends a turn`, { limits: { perGroup: { [name]: value } } }, async (s) => {
      await pushGrouped(s, 'a1', 'a2', 'a3', 'b1', 'b2', 'b3');
      const group = (await reserve(s, 1, { maxItems: 1 })).join().charAt(0);
      expectSame(await reserve(s, 1, filling(group, 2)), [`${group}2`], 'the rest of the chunk');
      expectSame(
        await reserve(s, 10, filling(group, 1)),
        group === 'a' ? ['b1', 'b2'] : ['a1', 'a2'],
        'the next turn',
      );
    }),
  ]),
];
