// @module-tag no-server
import { runInNewContext } from 'node:vm';
import { expect, test } from 'vitest';
import { failureOf } from '../../lib/queue/index.js';
import { redactor } from '../support/secrets.js';

const messageOf = (error: unknown, secrets: readonly string[] = []): string =>
  failureOf(error, 'exhausted', redactor(secrets ?? [])).message;

test('what is kept of an error names its causes, the way down', () => {
  const refused = new Error('connect ECONNREFUSED 127.0.0.1:1');
  const error = new TypeError('fetch failed', { cause: new Error('socket', { cause: refused }) });
  expect(messageOf(error)).toMatch(/^fetch failed.*socket.*connect ECONNREFUSED 127\.0\.0\.1:1/);
});

test('what is kept of a bundle names the errors in it', () => {
  const bundle = new AggregateError([new Error('first'), new RangeError('second')], 'all failed');
  expect(messageOf(bundle)).toMatch(/^all failed.*first.*RangeError.*second/);
});

test('causes that go in a circle, or are no errors, are reported once and by kind', () => {
  const error = new Error('outer', { cause: { secret: 'hunter2' } });
  expect(messageOf(error)).toMatch(/^outer.*object/);
  expect(messageOf(error)).not.toContain('hunter2');
  const circle = new Error('round');
  circle.cause = circle;
  expect(messageOf(circle)).toBe('round');
});

test('a secret in a cause is taken out too', () => {
  const message = messageOf(new Error('outer', { cause: new Error('token hunter2') }), ['hunter2']);
  expect(message).toContain('token [redacted]');
  expect(message).not.toContain('hunter2');
});

function throwing(): never {
  throw new Error('This getter throws.');
}

const circular: Record<string, unknown> = { message: 'looped' };
circular.error = circular;

test.each<[string, unknown, RegExp]>([
  ['a message and a code', { code: 'card_declined', message: 'Declined' }, /Declined.*card_declined/],
  ['only a status', { status: 429, body: 'payload', response: 'payload' }, /429/],
  ['a nested error', { error: { message: 'Declined', card: 'payload' } }, /Declined/],
  ['a nested response', { response: { status: 503, data: 'payload' } }, /503/],
  ['a list of errors', { errors: [{ message: 'first' }, new Error('second')] }, /first.*second/],
  ['a list of messages', { statusCode: 400, message: ['first', 'second'] }, /400.*first.*second/],
  ['no known field', { order: 'payload', 'payload@example.com': 1 }, /order/],
  ['no prototype', Object.assign(Object.create(null), { message: 'bare' }), /bare/],
  ['a cycle', circular, /^looped$/],
  ['its own toString()', { toString: () => 'described' }, /described/],
  ['bytes', Buffer.from('payload'), /Buffer/],
  ['a plain object as its cause', new Error('outer', { cause: { code: 'E_INNER' } }), /outer.*E_INNER/],
  ['a URL as its cause', new Error('outer', { cause: new URL('https://u:payload@host') }), /outer.*object/],
  ['an entity as its reason', { reason: { toString: () => 'payload' } }, /object/],
  ['a code and an empty message', Object.assign(new Error(), { code: 'E_EMPTY' }), /E_EMPTY/],
  ['an object as its message', Object.assign(new Error(), { message: { code: 'E_DEEP' } }), /E_DEEP/],
  ['a getter that throws', Object.defineProperty(new Error('kept'), 'cause', { get: throwing }), /kept/],
  ['a huge message', new Error('x'.repeat(1e6), { cause: new Error('inner') }), /^x.*inner$/],
])('a thrown value with %s gets a useful message without its data', (_name, thrown, expected) => {
  expect(messageOf(thrown)).toMatch(expected);
  expect(messageOf(thrown)).not.toMatch(/payload|\[object/);
});

test('an error from another realm keeps its name, stack and causes', () => {
  const thrown: unknown = runInNewContext('new AggregateError([new RangeError("inner")], "outer")');
  expect(failureOf(thrown, 'fatal')).toMatchObject({
    error: 'AggregateError',
    message: expect.stringMatching(/^outer.*RangeError.*inner/),
    stack: expect.stringContaining('outer'),
  });
});

test('a thrown object is redacted in every field', () => {
  const thrown = {
    name: 'hunter2',
    message: 'bad hunter2',
    code: 'hunter2',
    stack: 'hunter2',
    error: 'hunter2',
  };
  const failure = failureOf(thrown, 'fatal', redactor(['hunter2']));
  expect(failure.message).toContain('bad [redacted]');
  expect(JSON.stringify(failure)).not.toContain('hunter2');
});

test('endless, unreadable and huge values give bounded text, and a huge stack keeps its frames', () => {
  const endless = (): object => new Proxy({}, { get: endless });
  const revoked = Proxy.revocable({}, {});
  revoked.revoke();
  const huge = new Error('\0'.repeat(1e6));
  for (const thrown of [endless(), revoked.proxy, huge, { errors: Array(1e6).fill('text') }]) {
    expect(messageOf(thrown)).not.toBe('');
    expect(messageOf(thrown).length).toBeLessThanOrEqual(8_192);
  }
  expect(failureOf(huge, 'fatal').stack).toContain('failure-of.test.ts');
});
