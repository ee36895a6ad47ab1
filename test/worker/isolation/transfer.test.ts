import { BadRequestException } from '@nestjs/common';
import { expect, test } from 'vitest';
import { DeferJobException } from '../../../lib/index.js';
import { failureOf } from '../../../lib/queue/index.js';
import { pack, unpack } from '../../../lib/worker/isolation/transfer.js';

const sent = (value: unknown) => unpack(JSON.parse(JSON.stringify(pack(value))));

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

test('an error with endless causes is cut', () => {
  const endless = () => Object.defineProperty(new Error('a'), 'cause', { get: endless });
  expect(sent(endless()).cause.cause.message).toBe('a');
});
