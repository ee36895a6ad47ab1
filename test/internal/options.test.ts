// @module-tag no-server
import * as v from 'valibot';
import { expect, it, onTestFinished } from 'vitest';
import { FAILED_JOBS } from '../../lib/contract/index.js';
import { integer, must, parseOptions, strictOptions } from '../../lib/internal/options.js';

const OPTIONS = strictOptions({
  url: must('a URL', v.pipe(v.string(), v.url()), { secret: true }),
  prefix: v.optional(v.string()),
  leaseSeconds: v.optional(integer(1), 90),
  failedJobs: FAILED_JOBS,
});
const parse = (options) => parseOptions('backend()', OPTIONS, options, RangeError);

it('tells a missing option from an unknown one', () => {
  const schema = strictOptions({ max: integer(1) });
  expect(() => parseOptions('rate', schema, {}, RangeError)).toThrow(/max is required/);
  expect(() => parseOptions('rate', schema, { max: 1, ttl: 1 }, RangeError)).toThrow(/ttl is an unknown/);
});

it('rejects an unknown key without a value, whose variable may be set elsewhere', () => {
  expect(() => parse({ url: 'a://b', other: undefined })).toThrow(/other/);
});

it.each([[[]], [new Map([['prefix', 'a']])], [Promise.resolve({})], [new Date()], ['mail'], [null]])(
  'does not take %o for an empty object',
  (options) => {
    const schema = strictOptions({ prefix: v.optional(v.string()) });
    expect(() => parseOptions('call()', schema, options, RangeError)).toThrow(RangeError);
  },
);

it('reads the getters of a configuration class', () => {
  class Config {
    get url() {
      return 'a://b';
    }
  }
  expect(parse(new Config())).toMatchObject({ url: 'a://b' });
});

it.each([
  [{ leaseSecond: 1 }, 'leaseSeconds'],
  [{ lease: 1 }, 'leaseSeconds'],
  [{ lease_seconds: 1 }, 'leaseSeconds'],
  [{ keyPrefix: 'a' }, 'prefix'],
  [{ URL: 'a' }, 'url'],
  [{ failedJobs: { count: 1 } }, 'maxCount'],
])('names the key that %j probably means', (options, meant) => {
  expect(() => parse({ url: 'a://b', ...options })).toThrow(`${meant}?`);
});

it('names an unknown key but never its value', () => {
  expect(() => parse({ constructor: 'hunter2' })).toThrow(/^(?!.*hunter2).*constructor/);
});

it('escapes an unknown key', () => {
  expect(() => parse({ 'a\n\x1b[2J': 1 })).toThrow(/^\P{Cc}*$/u);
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
