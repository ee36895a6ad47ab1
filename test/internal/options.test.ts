import * as v from 'valibot';
import { expect, it, onTestFinished } from 'vitest';
import { FAILED_JOBS } from '../../lib/contract/index.js';
import { integer, must, parseOptions, strictOptions, unknownOptions } from '../../lib/internal/options.js';

const OPTIONS = v.object({
  url: must('a URL', v.pipe(v.string(), v.url()), { secret: true }),
  prefix: v.optional(v.string()),
  leaseSeconds: v.optional(integer(1), 90),
  failedJobs: FAILED_JOBS,
});
const parse = (options) => parseOptions('backend()', OPTIONS, options, RangeError);
const warningsOf = (options) => unknownOptions('backend()', OPTIONS, options);

it('tells a missing option from an unknown one', () => {
  const schema = strictOptions({ max: integer(1) });
  expect(() => parseOptions('rate', schema, {}, RangeError)).toThrow(/max is required/);
  expect(() => parseOptions('rate', schema, { max: 1, ttl: 1 }, RangeError)).toThrow(/ttl is an unknown/);
});

it('accepts known keys, and keys without a value', () => {
  expect(warningsOf({ url: 'x', failedJobs: false, other: undefined })).toEqual([]);
});

it.each([
  [{ leaseSecond: 1 }, 'leaseSeconds'],
  [{ lease: 1 }, 'leaseSeconds'],
  [{ lease_seconds: 1 }, 'leaseSeconds'],
  [{ keyPrefix: 'a' }, 'prefix'],
  [{ URL: 'a' }, 'url'],
  [{ failedJobs: { count: 1 } }, 'failedJobs.maxCount'],
])('names the key that %j probably means', (options, meant) => {
  expect(warningsOf(options)).toEqual([expect.stringContaining(`"${meant}"`)]);
});

it('names an unknown key but never its value', () => {
  const [warning] = warningsOf({ constructor: 'hunter2' });
  expect(warning).toContain('constructor');
  expect(warning).not.toContain('hunter2');
});

it('fills in defaults', () => {
  expect(parse({ url: 'a://b', failedJobs: false })).toEqual({
    url: 'a://b',
    leaseSeconds: 90,
    failedJobs: null,
  });
});

it.each([
  [{}, /url/],
  [{ url: 'a://b', leaseSeconds: 1.5 }, /leaseSeconds.*1\.5/],
  [{ url: 'a://b', failedJobs: { maxCount: 0 } }, /failedJobs\.maxCount.*0/],
])('names the invalid option of %j', (options, named) => {
  expect(() => parse(options)).toThrow(named);
});

it('never shows a secret, even if the application has registered messages that do', () => {
  v.setSpecificMessage(v.url, ({ received }) => received);
  onTestFinished(() => v.deleteSpecificMessage(v.url));
  expect(() => parse({ url: 'hunter2' })).toThrow(RangeError);
  expect(() => parse({ url: 'hunter2' })).not.toThrow('hunter2');
});
