// @module-tag no-server
import { expect, test } from 'vitest';
import { credited, joined, left, refilled, waitsIn } from '../../../lib/features/budgets/budget-record.js';

const bucket = { queue: 'llm', group: null, max: 100, perSeconds: 100 };
const at = (seconds) => (record) => refilled(record, bucket, record.createdAt + seconds * 1_000);
const join = (id, amount) => (record) => joined(record, [id, amount]);
const credit = (amount) => (record) => credited(record, amount);
const BACKLOG = [join('a', 100), join('b', 60), join('c', 10), join('d', 30)];

test.each([
  ['a new budget is full', [join('a', 100)], {}],
  ['calls wait in their order', BACKLOG, { b: 60, c: 70, d: 100 }],
  ['a small call does not overtake a large one', [...BACKLOG, at(59)], { b: 1, c: 11, d: 41 }],
  ['time covers the first calls', [...BACKLOG, at(75)], { d: 25 }],
  ['a refund moves all calls forward', [...BACKLOG, credit(65)], { c: 5, d: 35 }],
  ['a charge moves them back', [...BACKLOG, credit(-500)], { b: 560, c: 570, d: 600 }],
  ['a call that leaves moves only the later ones', [...BACKLOG, (r) => left(r, ['c', 10])], { b: 60, d: 90 }],
  ['a repeated call counts once', [...BACKLOG, join('c', 10)], { b: 60, c: 70, d: 100 }],
  ['time fills it no further than max', [at(900), join('a', 100), join('b', 1)], { b: 1 }],
  ['so does a refund', [credit(50), join('a', 100), join('b', 1)], { b: 1 }],
  [
    'a clock that goes back a little refills nothing twice',
    [join('a', 100), at(9), at(5), at(9), join('b', 10)],
    { b: 1 },
  ],
  [
    'a clock that was far ahead does not stop it',
    [at(9_000), join('a', 100), at(0), at(4), join('b', 10)],
    { b: 6 },
  ],
  [
    'a smaller size applies at once',
    [(r) => refilled(r, { ...bucket, max: 10 }, r.at), join('a', 10), join('b', 1)],
    { b: 10 },
  ],
  ['fractions add up', [join('a', 99.7), join('b', 0.1), join('c', 0.1), join('d', 0.1)], {}],
])('%s', (_, transitions, seconds) => {
  const record = transitions.reduce(
    (each, transition) => transition(each),
    refilled(null, bucket, Date.now()),
  );
  expect(Object.fromEntries([...waitsIn(record)].map(([id, ms]) => [id, ms / 1_000]))).toEqual(seconds);
});
