// @module-tag no-server
import { IncomingMessage } from 'node:http';
import { Socket } from 'node:net';
import { BadRequestException } from '@nestjs/common';
import { describe, expect, test } from 'vitest';
import { DeferJobException } from '../../../lib/index.js';
import { failureOf } from '../../../lib/queue/index.js';
import { packError, packResult, unpack } from '../../../lib/worker/isolation/transfer.js';
import { redactor } from '../../support/secrets.js';

const sent = (value: unknown) => unpack(JSON.parse(JSON.stringify(packError(value))));

class Throttled extends DeferJobException {}

test.each([
  ['a cause', new TypeError('outer', { cause: new RangeError('inner') })],
  ['several errors', new AggregateError([new Error('a'), 'b'], 'all')],
  ["Nest's list of messages", new BadRequestException(['too short'])],
  ['inherited fields', new DOMException('gone', 'AbortError')],
  ['no error', { code: 5, message: 'plain' }],
  ['a string', 'text'],
  ['nothing', undefined],
])('a thrown value with %s is stored as it would be in the worker', (_, thrown) => {
  expect(failureOf(sent(thrown), 'fatal')).toEqual(failureOf(thrown, 'fatal'));
});

test('an error is an instance of the nearest class that both processes know', () => {
  const error = sent(new Throttled(30));
  expect(error).toBeInstanceOf(DeferJobException);
  expect(error).toMatchObject({ name: 'Throttled', seconds: 30 });
  expect(sent(new BadRequestException()).getStatus()).toBe(400);
});

test('fields that cannot be copied cost no other field', () => {
  const { proxy, revoke } = Proxy.revocable({}, {});
  revoke();
  const response = { status: 429, at: new Date(1), headers: new Map([['retry-after', '3']]) };
  const error = Object.assign(new Error('a'), { proxy, retry() {}, mark: Symbol(), response });
  error.self = error;
  Object.defineProperty(error, 'broken', { enumerable: true, get: () => proxy.x });
  const copy = sent(error);
  expect(copy.response).toEqual(response);
  expect(copy.self).toBe(copy);
});

test("an error keeps an HTTP client's response, also in a field that is not enumerable", () => {
  const headers = { 'retry-after': '120' };
  const sentResponse = (value) => sent(Object.defineProperty(new Error('a'), 'response', { value })).response;
  const fetched = sentResponse(new Response('', { status: 429, headers }));
  expect([fetched.status, fetched.headers.get('Retry-After')]).toEqual([429, '120']);
  const requested = Object.assign(new IncomingMessage(new Socket()), { statusCode: 429, headers });
  expect(sentResponse(requested)).toMatchObject({ statusCode: 429, headers });
});

test('an error with endless causes is cut', () => {
  const endless = () => Object.defineProperty(new Error('a'), 'cause', { get: endless });
  expect(sent(endless()).cause.cause.message).toBe('a');
});

const MB = 2 ** 20;

function linkedNodes(length: number) {
  const nodes = Array.from({ length }, (_, index) => ({ index }));
  for (const [index, node] of nodes.entries())
    Object.assign(node, { prev: nodes[index - 1], next: nodes[index + 1] });
  return nodes;
}

describe('a result', () => {
  test('is copied whole, however long its chains are', () => {
    let node = unpack(packResult(linkedNodes(20_000)[0]));
    while (node.next?.prev === node) node = node.next;
    expect(node.index).toBe(19_999);
  });

  test('keeps its collections, buffers and keys', () => {
    const key = { id: 1 };
    const value = {
      byKey: new Map([[key, new Set([1n, /a/g])]]),
      key,
      rows: Object.assign([[0], 'b'], { count: 2 }),
      file: Buffer.alloc(4 * MB, 1),
      ['__proto__']: 'data',
    };
    const { file, ...copy } = unpack(packResult(value));
    expect({ ...copy, file: file.equals(value.file) }).toEqual({ ...value, file: true });
    expect(copy.byKey.has(copy.key)).toBe(true);
  });

  const endless = () => Object.defineProperty({}, 'next', { get: endless, enumerable: true });

  test.each([
    ['a buffer', () => Buffer.alloc(6 * MB)],
    ['a string', () => ({ csv: 'x'.repeat(6 * MB) })],
    ['many small strings', () => Array.from({ length: 6_000 }, () => 'x'.repeat(1_000))],
    ['many numbers', () => Array.from({ length: 200_000 }, () => 0)],
    ['long keys', () => ({ ['x'.repeat(6 * MB)]: 1 })],
    ['endless getters', endless],
  ])('is not copied if it is too large, with %s', (_, make) => {
    expect(packResult(make())).toBeNull();
  });
});

describe('a large error', () => {
  const detached = new Uint8Array(8);
  structuredClone(detached, { transfer: [detached.buffer] });

  test.each([
    ['a buffer', () => Buffer.alloc(20 * MB)],
    ['a string', () => 'x'.repeat(20 * MB)],
    ['a string that is larger than the heap', () => '€'.repeat(2 ** 28)],
    ['rows', () => Array.from({ length: 200_000 }, (_, id) => ({ id, name: 'x'.repeat(100) }))],
    ['linked nodes', () => linkedNodes(50_000)],
    ['many large parts', () => Array.from({ length: 50 }, () => Buffer.alloc(400_000))],
    ['many strings', () => Array.from({ length: 300 }, () => 'x'.repeat(100_000))],
    ['a buffer that has gone to a thread', () => detached],
    [
      'a buffer of no known type',
      () => Object.defineProperty(new Uint8Array(1), Symbol.toStringTag, { value: 'Own' }),
    ],
  ])('with %s keeps its meaning', (_, make) => {
    const data = make();
    const cause = Object.assign(new Error('Request failed', { cause: new RangeError('Too large') }), {
      rows: make(),
      config: { data, method: 'put' },
      response: { status: 429, headers: { 'retry-after': '3' } },
      code: 'ERR_BAD_RESPONSE',
    });
    const error = Object.assign(new Throttled(30), { first: data, second: data, cause, page: 7 });
    const packed = packError(error);
    expect(packed.base64.length).toBeLessThan(10 * MB);
    const copy = unpack(packed);
    expect(copy).toBeInstanceOf(DeferJobException);
    expect([copy.seconds, copy.page, copy.cause.code]).toEqual([30, 7, cause.code]);
    expect([copy.cause.config.method, copy.cause.response]).toEqual(['put', cause.response]);
    expect(failureOf(copy, 'fatal')).toEqual(failureOf(error, 'fatal'));
  });

  test.each([MB, 40 * MB])(
    'with a message of %i characters is stored as it would be in the worker',
    (length) => {
      const error = new Error(`start ${'x'.repeat(length)} end`);
      expect(failureOf(sent(error), 'fatal')).toEqual(failureOf(error, 'fatal'));
    },
  );

  test('reveals no part of a secret where its message is shortened', () => {
    const secret = 's'.repeat(600_000);
    const copy = unpack(packError(new Error(`Cannot parse ${secret}`), redactor([secret])));
    expect(failureOf(copy, 'fatal', redactor([secret])).message).toBe('Cannot parse [redacted]');
  });
});
