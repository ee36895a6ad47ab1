// @module-tag no-server
import * as v from 'valibot';
import { describe, expect, test } from 'vitest';
import { z } from 'zod';
import {
  defineJob,
  encodeArguments,
  hideUsualNames,
  jobDefinition,
  markedValues,
  Secrets,
} from '../../lib/jobs/index.js';
import { displayed } from '../../lib/queue/index.js';
import { redactor } from '../support/secrets.js';

describe('a name in `sensitive`', () => {
  test.each([
    ['card.number', { card: { number: 'x', brand: 'y' } }, ['card.number']],
    ['card.number', { 'card.number': 'x', card: { brand: 'y' } }, ['card.number']],
    ['card.number', { card: 'x' }, ['card']],
    ['card.number', { card: { brand: 'y' } }, []],
    ['a.b.c', { a: { b: { c: 'x', d: 'y' } } }, ['a.b.c']],
    [
      'card.number',
      { card: { number: 'x', $date: new Date(5) } },
      ['card.$object.number', 'card.$object.$date.$date'],
    ],
    ['items.code', { items: [{ code: 'x' }], note: 'y' }, ['items']],
    ['items[].code', { items: [{ code: 'x' }], note: 'y' }, ['items']],
    ['users.*.code', { users: { ada: { code: 'x', name: 'y' } } }, ['users.ada.code']],
    ['data.code', { code: 'x', name: 'y' }, ['code']],
    ['code', { user: { code: 'x', name: 'y' }, list: [{ code: 'x' }], other: [1] }, ['user.code', 'list']],
    ['code', { code: 'x', user: { code: 'y' } }, ['code']],
    ['cardNumber', { card_number: 'x', name: 'y' }, ['card_number']],
    ['tokn', { token: 'x', name: 'y' }, ['token']],
    ['token', { tokens: 3, user: { token: 'x' } }, ['tokens', 'user.token']],
    ['phone', { photo: 'y' }, []],
    ['code', { mode: 'y' }, []],
  ])('%s finds its value in %o', (field, data, paths) => {
    const Pay = defineJob('pay', { sensitive: [field] });
    const definition = jobDefinition(Pay);
    const { args } = encodeArguments(definition, new Pay(data));
    expect(markedValues(definition.args, args).map(({ path }) => path.slice(1).join('.'))).toEqual(paths);
  });

  test.each([
    z.looseObject({}),
    z.object({}).catchall(z.string()),
    v.looseObject({}),
    v.objectWithRest({}, v.string()),
  ])('need not be declared by a schema that keeps unknown keys (%#)', (schema) =>
    expect(() => defineJob('pay', { schema, sensitive: ['iban'] })).not.toThrow(),
  );

  test("is rejected if the job's schema has no such field", () => {
    const schema = z.object({ card: z.object({ number: z.string() }) });
    expect(() => defineJob('pay', { schema, sensitive: ['card.number'] })).not.toThrow();
    expect(() => defineJob('pay', { schema, sensitive: ['iban'] })).toThrow(
      expect.objectContaining({ code: 'JOB_DECLARATION' }),
    );
  });
});

test.each([
  'password',
  'newPassword',
  'PASSWORD',
  'password2',
  'password_confirmation',
  'passwordHash',
  'pass',
  'token',
  'resetToken',
  'accesstoken',
  'tokens',
  'clientSecret',
  'apiKey',
  'APIKey',
  'x-api-key',
  'Authorization',
  'set-cookie',
  'secretAccessKey',
  'private_key',
  'smtpPass',
  'otp',
  'userPIN',
  'jwt',
])('%s is the usual name of a secret', (name) => {
  expect(hideUsualNames([{ [name]: 'text' }])).toEqual([{ [name]: '[redacted]' }]);
});

test.each([
  'tokenCount',
  'tokenType',
  'secretId',
  'accessKeyId',
  'key',
  'idempotencyKey',
  'bypass',
  'spin',
  'author',
])('%s is not the usual name of a secret', (name) =>
  expect(hideUsualNames({ [name]: 'text' })).toEqual({ [name]: 'text' }),
);

describe('redaction', () => {
  test('hides secrets that overlap', () => {
    expect(redactor(['r123', '1234abcd'])('user1234abcd!')).toBe('use[redacted]!');
  });

  test('hides the start of a long secret that was cut off', () => {
    const secret = Array.from({ length: 100 }, (_, index) => `word${index}`).join(' ');
    expect(redactor([secret])(`Bad input: ${secret.slice(0, 200)}...`)).toBe('Bad input: [redacted]...');
  });

  test.each(['utf8', 'hex', 'base64', 'base64url'])('hides a large buffer in %s', (encoding) => {
    const file = Buffer.from(Array.from({ length: 30_000 }, (_, index) => `é?${index}`).join());
    const { forStorage } = Secrets.of(null, { file: { $buffer: file.toString('base64') } });
    expect(forStorage(`(${file.toString(encoding)})`)).toBe('([redacted])');
  });

  test('leaves the rest of an encoded text as it is', () => {
    expect(redactor(['é a/b'])('x%20y=%C3%A9+a%2Fb&z=%21')).toBe('x%20y=[redacted]&z=%21');
  });

  test('hides a secret that is added after a long text was redacted', () => {
    const [secrets, text] = [Secrets.of(null, { first: 'first' }), 'first second '.repeat(100)];
    expect(secrets.forStorage(text)).toContain('second');
    secrets.add('second');
    expect(secrets.forStorage(text)).not.toContain('second');
  });

  // A quadratic search would take hours for each of these.
  test.each([
    ['many secrets', Array.from({ length: 100_000 }, (_, index) => `person${index}@example.com`), ' '],
    ['secrets that repeat themselves', ['a'.repeat(500_000) + 'b', 'a'.repeat(300_000)], ''],
  ])('copes with a text that quotes %s', (_, secrets, separator) => {
    expect(redactor(secrets)(secrets.join(separator)).replaceAll(/\[redacted\]| /g, '')).toBe('');
  });
});

describe('a received result', () => {
  test.each([
    ['a URL', ['tok/en+1'], (token) => `https://x.test/?t=${encodeURIComponent(token)}&u=open`],
    ['a key', ['token-1'], (token) => ({ [`of-${token}`]: 'open' })],
    ['keys that differ only by secrets', ['token-1', 'token-2'], (a, b) => ({ [a]: 1, [b]: 2, open: true })],
    ['a key that is a number', ['42424242'], (number) => ({ [number]: 'open', 99_999_999: 'open' })],
    ['a number and a date', [4_242_424_242], (number) => [number, new Date(5), 'open']],
    ['a buffer', ['token-1'], (token) => [Buffer.from(token), 'open']],
    [
      'neighbours with spaces',
      ['Ada Byron', 'Grace Hopper', 'Mary Keller'],
      (...names) => `open ${names.join(' ')}`,
    ],
  ])('gives the secrets in %s', (_, known, resultOf) => {
    const exact = resultOf(...known);
    const secrets = new Secrets();
    secrets.receiveResult(exact, displayed(exact, redactor(known)));
    for (const secret of known)
      expect(secrets.forStorage(`(${secret})`)).not.toMatch(/Byron|Hopper|Keller|tok|42/);
    expect(secrets.forStorage('open')).toBe('open');
  });
});
