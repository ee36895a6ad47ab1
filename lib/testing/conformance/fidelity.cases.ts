import assert from 'node:assert/strict';
import type { WireValue } from '../../contract/index.js';
import { ackOf } from './acts.js';
import { topic } from './conformance-case.js';
import { expectSame } from './expect.js';
import { goodHeader, Parcel } from './fixtures.js';
import type { Session } from './session.js';

const fidelityCase = topic('fidelity');

function nested(levels: number): WireValue {
  let value: WireValue = 'core';
  for (let level = 0; level < levels; level += 1) value = level % 2 === 0 ? [value] : { in: value };
  return value;
}

/** An assignment would treat this own key as the prototype. */
const ownProto: WireValue = JSON.parse('{"__proto__":{"admin":true},"constructor":1,"toString":null}');

const values: readonly (readonly [what: string, value: WireValue])[] = [
  ['null', null],
  ['true and false', [true, false]],
  ['an empty string', ''],
  ['an empty array', []],
  ['an empty object', {}],
  ['empty arrays and objects inside each other', [[], {}, [[]], [{}], { a: [], b: {}, c: [{ d: [] }] }]],
  [
    'text that looks like other types',
    ['null', 'true', '0', '-0', '[]', '{}', '{"a":1}', 'NaN', 'undefined'],
  ],
  ['text that looks like a time', ['2026-01-01', '2026-01-01T00:00:00.000Z', '12:00']],
  ['text that looks like encoded bytes', ['base64:AAAA', 'base64:', '\\x00ff', '0x00', 'AAAA==']],
  ['emoji and characters above the basic plane', '\u{1f600}\u{1f469}\u200d\u{1f680} \u{20bb7} \u{10ffff}'],
  ['scripts of many directions', 'Grüße, Привет, 你好, こんにちは, مرحبا, שלום, हिन्दी, \u202eabc'],
  ['combining characters in both forms', ['\u00e9', 'e\u0301', '\u1e9b\u0323']],
  ['a NUL', ['\0', 'a\0b', '\0\0\0']],
  ['control characters', Array.from({ length: 32 }, (_, code) => String.fromCodePoint(code)).join('')],
  ['line ends and tabs', 'a\nb\r\nc\rd\te\u2028f\u2029g'],
  ['spaces at both ends', ['  a  ', ' ', '\u00a0', '\ufeffbom']],
  ['quotes', ["'", '"', '`', "''", '""', "\\'", '\\"', '‘’“”']],
  ['backslashes', ['\\', '\\\\', '\\n', '\\u0000', 'C:\\temp\\', '\\0']],
  ['SQL', ["'; drop table kinetis_queue_jobs; --", '/* */', '" or 1=1', "E'\\''", '$$x$$', '%_\\%']],
  ['placeholders', ['?', '??', ':name', '::text', '$1', '$$1', '@p1', '%s', '%%', '{0}', '${x}', '{{x}}']],
  ['delimiters of protocols', ['|', ':', ';', ',', '\u001e\u001f', '*3\r\n$3\r\n', '\u0001']],
  ['markup', '<script>&amp;</script>&#0;]]>'],
  ['integers at the edge', [0, 1, -1, 2 ** 31, -(2 ** 31), 2 ** 53 - 1, -(2 ** 53) + 1]],
  ['numbers of 17 digits', [0.1, 0.1 + 0.2, 1 / 3, 2 ** 60 / 93, Math.PI * 1e-7, 2 ** 53 + 2, Math.E * 1e15]],
  [
    'the largest and the smallest numbers',
    [1.7976931348623157e308, -1.7976931348623157e308, 5e-324, 1e21, 1e-7],
  ],
  ['a deep value', nested(30)],
  ['own keys that name prototypes', ownProto],
  ['strange keys', { '': 1, ' ': 2, '0': 3, 'a.b': 4, 'a\0b': 5, '\u{1f600}': 6, $ref: 7, "'": 8, '?': 9 }],
  ['keys in their order', { z: 1, a: 2, m: { z: 1, a: 2 } }],
  ['a thousand keys', Object.fromEntries(Array.from({ length: 1_000 }, (_, key) => [`key ${key}`, key]))],
  ['a long key', { ['k'.repeat(10_000)]: 1 }],
  ['ten thousand numbers', Array.from({ length: 10_000 }, (_, index) => index / 7)],
  ['200 KB of text', 'lorem ipsum '.repeat(17_500)],
  ['200 KB of characters that need escapes', '"\\\n\0\u{1f600}é'.repeat(20_000)],
];

const metadata: readonly (readonly [what: string, entries: Readonly<Record<string, string>>])[] = [
  ['none', {}],
  ['strange text', { a: '\0 \' " ` ? :name $1 \\ \u{1f600}', b: '', c: 'x\r\ny' }],
  ['strange keys', { '': 'a', '\u{1f600}': 'b', "'; --": 'c', constructor: 'd', 'a\0b': 'e' }],
  ['4,096 bytes', { k: 'é'.repeat(2_047) + 'x' }],
];

/** Stores a job whose body ends with `ending` instead of its closing brace, and returns that body. */
async function storeWithEnding(session: Session, ending: string): Promise<string> {
  const id = await session.push('template');
  const item = await session.item();
  await session.backend.settle([ackOf(item)]);
  const body = String(item.body).slice(0, -1) + ending;
  await session.backend.store([
    { id, queue: session.queue, header: { ...goodHeader }, body, delaySeconds: 0 },
  ]);
  return body;
}

export const fidelityCases = [
  ...values.map(([what, value]) =>
    fidelityCase(`${what} comes back equal`, async (session) => {
      const first = await session.pushAndTake(new Parcel(value));
      expectSame(first.args['contents'], value, 'the first delivery');
      await session.settler.release(first, session.delayed);
      await session.passDelay();
      const second = await session.take();
      expectSame(second.args['contents'], value, 'the delivery after a release');
      expectSame(JSON.stringify(second.args), JSON.stringify(first.args), 'the order of the keys');
      await session.settler.ack(second);
    }),
  ),
  ...metadata.map(([what, entries]) =>
    fidelityCase(`metadata with ${what} comes back equal`, async (session) => {
      const job = await session.pushAndTake('a', { metadata: entries });
      expectSame({ ...job.metadata }, entries, 'the metadata of the delivery');
    }),
  ),
  fidelityCase('-0 comes back as 0', async (session) => {
    await session.push(new Parcel(-0));
    assert.ok(Object.is((await session.take()).args['contents'], 0), '-0 must be stored as 0.');
  }),
  fidelityCase('the body is the very text that was pushed', async (session) => {
    // Parsing and serializing the body again would change the spaces, the escape and the numbers.
    const body = await storeWithEnding(
      session,
      ' , "unknown":{"n":1.0,"e":"\\u00e9","big":12345678901234567890} }',
    );
    expectSame((await session.item()).body, body, 'the stored body');
  }),
  fidelityCase('fields that this code does not know survive every transition', async (session) => {
    const body = await storeWithEnding(session, ',"future":{"field":[1,2,{}]}}');
    const { settler } = session;
    await settler.release(await session.take());
    await settler.defer(await session.take());
    await settler.release(await session.take(), session.delayed);
    await session.passDelay();
    const item = await session.item();
    expectSame(item.body, body, 'the body after every transition');
  }),
  fidelityCase(
    'fields that this code does not know survive a lost lease',
    { extend: true },
    async (session) => {
      const body = await storeWithEnding(session, ',"future":true}');
      await session.take();
      await session.expireLease();
      const item = await session.item();
      expectSame(item.body, body, 'the body after a lost lease');
    },
  ),
];
