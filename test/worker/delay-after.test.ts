// @module-tag no-server
import { expect, test } from 'vitest';
import { checkedDelay, delayAfter } from '../../lib/worker/delivery/verdict.js';

const error = new Error('no');
/** The default backoff after the third attempt. */
const BY_DEFAULT = expect.toSatisfy((seconds: number) => seconds >= 16 * 0.8 && seconds <= 16);
const at = (attempt: number) => ({ attempt, error, job: {} });

test.each([
  [30, 1, 30],
  [0, 3, 0],
  [[10, 60, 300], 1, 10],
  [[10, 60, 300], 3, 300],
  [[10, 60, 300], 9, 300],
  [[], 1, 0],
  [{ base: 2 }, 1, 2],
  [{ base: 2 }, 4, 16],
  [{ base: 2, factor: 3, max: 10 }, 3, 10],
  [{ base: 0 }, 2_000, 0],
  [{ base: 1, max: 60 }, 2_000, 60],
  [(attempt: number) => attempt * 5, 2, 10],
])('the backoff %j gives after attempt %i a delay of %d s', (backoff, attempt, expected) => {
  expect(delayAfter(backoff, at(attempt), Infinity)).toEqual({ delaySeconds: expected, warning: null });
});

test.each([[Number.NaN], [-1], ['5'], [undefined]])(
  'a function that gives %s means the default backoff, with a warning',
  (given) => {
    const delay = delayAfter(() => given as number, at(3), Infinity);
    expect(delay).toEqual({ delaySeconds: BY_DEFAULT, warning: expect.stringContaining('backoff') });
  },
);

test("the result of an async function is cut to the backend's limit", async () => {
  expect(await delayAfter(async () => 100, at(1), 60)).toMatchObject({ delaySeconds: 60 });
});

test('a function that throws means the default backoff, with a warning', () => {
  const throwing = (): never => {
    throw error;
  };
  expect(delayAfter(throwing, at(3), Infinity)).toMatchObject({ delaySeconds: BY_DEFAULT });
  expect(delayAfter(throwing, at(1), Infinity).warning).not.toBeNull();
});

test('a function is asked with the attempt, the error and the job, and not without a job', () => {
  const job = {};
  const asked: unknown[] = [];
  const backoff = (...args: unknown[]): number => asked.push(args);
  void delayAfter(backoff, { attempt: 2, error, job }, Infinity);
  void delayAfter(backoff, { attempt: 3, error, job: null }, Infinity);
  expect(asked).toEqual([[2, error, job]]);
});

test('a delay beyond what the backend keeps is cut to it, with a warning; an endless one to a finite one', () => {
  expect(delayAfter(100, at(1), 60)).toMatchObject({
    delaySeconds: 60,
    warning: expect.stringContaining('60'),
  });
  for (const endless of [Infinity, 1e300]) {
    const { delaySeconds, warning } = checkedDelay(endless, Infinity, 'x');
    expect(new Date(Date.now() + delaySeconds * 1_000).getTime()).not.toBeNaN();
    expect(warning).toContain(String(delaySeconds));
  }
});
