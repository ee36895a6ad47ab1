import assert from 'node:assert/strict';
import { ClearableQueue } from '../../api/index.js';
import { InvalidQueueArgumentException } from '../../contract/index.js';
import { topic } from './conformance-case.js';
import { expectInvalid, expectSame } from './expect.js';

const nameCase = topic('names');

const badNames: readonly (readonly [what: string, name: unknown])[] = [
  ['an empty name', ''],
  ['a name of 81 characters', 'a'.repeat(81)],
  ['a space', 'two words'],
  ['a space at the end', 'name '],
  ['a dot', 'a.b'],
  ['a slash', 'a/b'],
  ['a colon', 'a:b'],
  ['braces', '{a}'],
  ['a star', '*'],
  ['a quote', "a'b"],
  ['a letter with an accent', 'caf\u00e9'],
  ['a line break at the end', 'name\n'],
  ['a NUL', 'a\0b'],
  ['null', null],
  ['undefined', undefined],
  ['a number', 7],
  ['an array', ['name']],
];

/** Valid names that some stores treat specially. Other runs use them too. */
const specialNames: readonly string[] = [
  'a',
  '0',
  '-',
  '_',
  'select',
  'null',
  'undefined',
  '__proto__',
  'constructor',
  'toString',
];

/** Unusual beginnings of a valid name. */
const beginnings: readonly string[] = ['0', '-', '_', '--', '__', 'A-Z_a-z_0-9'];

export const nameCases = [
  ...badNames.map(([what, name]) =>
    nameCase(`${what} is refused by every operation`, async (session) => {
      const queue = name as string;
      const refused = (call: () => Promise<unknown>, operation: string): Promise<void> =>
        assert.rejects(call, InvalidQueueArgumentException, `${operation} must reject ${what}.`);
      await refused(() => session.pop(1, [queue]), 'pop()');
      await refused(() => session.connection.reserve([queue], 1), 'reserve()');
      await refused(() => session.connection.size(queue), 'size()');
      await refused(() => session.connection.counts(queue), 'counts()');
      // For a push, undefined means that the option is left out.
      if (name !== undefined) await refused(() => session.push('x', { queue }), 'push()');
      if (session.backend.capabilities.clear) {
        await refused(() => new ClearableQueue(session.api).clear(queue), 'clear()');
      }
    }),
  ),
  nameCase('an empty list gives nothing at once, even without a deadline', async (session) => {
    await session.push('untouched');
    expectSame(await session.pop(0, []), null, 'pop()');
    expectSame(await session.connection.reserve([], 5), [], 'reserve()');
  }),
  nameCase('a list that repeats a name is refused', async (session) => {
    const list = [session.queue, session.anotherQueue(), session.queue];
    await expectInvalid(() => session.pop(1, list));
    await expectInvalid(() => session.connection.reserve(list, 1));
  }),
  nameCase('a list is checked whole before a queue of it is touched', async (session) => {
    await session.push('untouched');
    for (const list of [
      [session.queue, 'not a name'],
      [session.queue, session.queue],
    ]) {
      await expectInvalid(() => session.pop(1, list));
      await expectInvalid(() => session.connection.reserve(list, 1));
    }
    await session.expectAttempt(1);
  }),
  nameCase('what is no list is refused', async (session) => {
    for (const list of ['mail', null, undefined, new Set(['mail'])]) {
      const queues = list as never;
      await expectInvalid(() => session.connection.pop(1, queues, new AbortController().signal));
    }
  }),
  nameCase('every name that the grammar allows holds jobs of its own', async (session) => {
    const names = [
      ...specialNames,
      ...beginnings.map((beginning) => `${beginning}${session.anotherQueue()}`),
    ];
    const ids = new Map<string, string>();
    for (const queue of names) ids.set(queue, await session.push(`in ${queue}`, { queue }));
    for (const [queue, id] of ids) {
      const job = await session.takeOwn(id, queue);
      expectSame(job.args['text'], `in ${queue}`, 'the delivered job');
      expectSame(job.queue, queue, "the delivery's queue");
      await session.settler.ack(job);
    }
  }),
  nameCase('a name of 80 characters is kept whole', async (session) => {
    const stem = session.queue.padEnd(79, 'x');
    await session.push('first', { queue: `${stem}1` });
    await session.push('second', { queue: `${stem}2` });
    expectSame((await session.take(`${stem}2`)).args['text'], 'second', "the second queue's job");
    expectSame((await session.take(`${stem}1`)).args['text'], 'first', "the first queue's job");
  }),
  nameCase('names that differ only in case are two queues', async (session) => {
    const [lower, upper] = [`${session.queue}-mail`, `${session.queue}-MAIL`];
    await session.push('small', { queue: lower });
    await session.expectNothing('the other queue is empty', upper);
    await session.expectCounts({ ready: 0 }, 'the other queue', upper);
    expectSame((await session.take(lower)).queue, lower, "the delivery's queue");
  }),
  nameCase('an underscore in a name stands for itself', async (session) => {
    await session.push('other', { queue: `${session.queue}xa` });
    await session.expectNothing('the other queue is empty', `${session.queue}_a`);
    await session.expectCounts({ ready: 0 }, 'the other queue', `${session.queue}_a`);
  }),
];
