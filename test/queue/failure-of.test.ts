import { expect, test } from 'vitest';
import { failureOf } from '../../lib/queue/index.js';

const messageOf = (error: unknown, secrets: readonly string[] = []): string =>
  failureOf(error, 'exhausted', secrets).message;

test('what is kept of an error names its causes, the way down', () => {
  const refused = new Error('connect ECONNREFUSED 127.0.0.1:1');
  const error = new TypeError('fetch failed', { cause: new Error('socket', { cause: refused }) });
  expect(messageOf(error)).toMatch(/^fetch failed.*socket.*connect ECONNREFUSED 127\.0\.0\.1:1/);
});

test('what is kept of a bundle names the errors in it', () => {
  const bundle = new AggregateError([new Error('first'), new RangeError('second')], 'all failed');
  expect(messageOf(bundle)).toMatch(/^all failed.*first.*RangeError.*second/);
});

test('causes that go in a circle, or are no errors, are told once and by kind', () => {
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
