// @module-tag no-server
import { escape } from 'node:querystring';
import { inspect } from 'node:util';
import { expect, test } from 'vitest';
import { JobSucceeded } from '../../lib/events/index.js';
import { Job, jobDefinition, Secrets, Sensitive } from '../../lib/jobs/index.js';
import { displayed, failureOf } from '../../lib/queue/index.js';
import { redactor } from '../support/secrets.js';
import { WorkerFixture } from '../support/worker/worker-fixture.js';

@Job({ args: ['open', 'token', 'nested'] })
class Guarded {
  constructor(
    readonly open: string,
    @Sensitive() readonly token: string | null,
    @Sensitive() readonly nested: unknown,
  ) {}

  handle(): void {}
}

const definition = jobDefinition(Guarded);

test('secrets are the texts and numbers of sensitive arguments, however deep, of three characters or more', () => {
  const args = {
    open: 'visible',
    token: 'top-secret',
    nested: { key: ['deep-secret', 'ab', 12_345, null, { more: 'abc' }] },
  };
  expect(Secrets.of(definition, args).foundIn(args).sort()).toEqual([
    '12345',
    'abc',
    'deep-secret',
    'top-secret',
  ]);
  expect(Secrets.of(definition, { open: 'visible' }).forStorage('visible')).toBe('visible');
  // Of a class that nobody lists nothing tells which are sensitive.
  expect(Secrets.of(null, { open: 'visible' }).forStorage('visible')).toBe('[redacted]');
});

test('a long list of secrets is handled', () => {
  const nested = Array.from({ length: 200_000 }, (_, index) => (index < 10 ? `secret ${index}` : index));
  const redact = Secrets.of(definition, { open: '', token: null, nested }).forStorage;
  expect(failureOf(new Error('secret 9, 199999 and 999'), 'fatal', redact).message).toBe(
    '[redacted], [redacted] and 999',
  );
});

test('a secret is taken out of name, message and stack, also as JSON and URLs write it, the longest first', () => {
  const secrets = ['pass"word', 'pass"word and more'];
  const error = new Error(
    `x pass"word and more, ${JSON.stringify('pass"word')}, ${encodeURIComponent('pass"word')}`,
  );
  error.name = 'pass"word';
  const failure = failureOf(error, 'fatal', redactor(secrets));
  expect(failure.message).toBe('x [redacted], "[redacted]", [redacted]');
  expect(failure.error).toBe('[redacted]');
  expect(failure.stack).toContain(failure.message);
  expect(failure.stack).not.toMatch(/pass.{1,3}word/);
});

test('a secret at the place where a long message is cut leaves no part of itself', () => {
  const { message } = failureOf(
    new Error(`${'x'.repeat(8_188)}top-secret`),
    'fatal',
    redactor(['top-secret']),
  );
  expect(message).not.toContain('top');
});

test('a secret that is no well-formed text, or empty of meaning to a pattern, is taken out too', () => {
  const failure = failureOf(
    new Error('a \ud800bcd b $& c (.*) d'),
    'fatal',
    redactor(['\ud800bcd', '$& c', '(.*)']),
  );
  expect(failure.message).toBe('a [redacted] b [redacted] [redacted] d');
});

test('an error that cannot be read is handled', () => {
  const hostile = new Error('x');
  Object.defineProperty(hostile, 'stack', {
    get: () => {
      throw new Error('no stack');
    },
  });
  expect(failureOf(hostile, 'fatal', redactor(['secret']))).toMatchObject({ message: 'x', stack: null });
});

test('what the failed jobs and the log keep of an error shows no sensitive argument', async () => {
  const fixture = new WorkerFixture();
  fixture.handler = (_, job) => {
    throw new Error(`refused: ${String(Reflect.get(job, 'secret'))} of ${job.label}`);
  };
  await fixture.push('label', { maxAttempts: 2 });
  const worker = fixture.worker();
  await worker.processNext(1);
  await worker.processNext(1);
  const [, fail] = fixture.backend.settlements;
  expect(fail?.settlement).toMatchObject({
    operation: 'fail',
    failure: { message: 'refused: [redacted] of label', stack: expect.stringContaining('[redacted]') },
  });
  expect(JSON.stringify(fixture.lines)).not.toContain('s3cret');
});

test('the errors of a listener and of a disposal show no sensitive argument', async () => {
  const fixture = new WorkerFixture();
  fixture.handler = (_, job) => Reflect.get(job, 'secret');
  fixture.listener = ({ result }) => Promise.reject(new Error(result));
  fixture.hooks.dispose = () => Promise.reject(new Error('s3cret'));
  await fixture.push('label');
  await fixture.worker({}, [JobSucceeded]).processNext(1);
  for (const event of ['worker.observer-failed', 'job.disposal-failed'])
    expect(fixture.logged(event)).toMatchObject([{ error: 'Error: [redacted]' }]);
});

const form = (text: string) => String(new URLSearchParams({ text }));
const strict = (text: string) =>
  escape(text).replaceAll(/[!'()*]/g, (each) => `%${each.charCodeAt(0).toString(16)}`);

test.each<[string, (text: string) => string]>([
  ['a form', form],
  ['querystring', escape],
  ['RFC 3986', strict],
  ['encodeURI()', encodeURI],
  ['lower-case escapes', (text) => form(text).replaceAll(/%../g, (each) => each.toLowerCase())],
  ['a URL in a URL', (text) => escape(form(text))],
  ['JSON in a form', (text) => form(JSON.stringify({ text }))],
  ['JSON in JSON', (text) => JSON.stringify(JSON.stringify({ text }))],
  ['inspect()', (text) => inspect({ text })],
  ['inspect() of JSON', (text) => inspect(JSON.stringify({ text }))],
  ['SQL', (text) => `like '%${text.replaceAll("'", "''")}%'`],
])('a secret is hidden as %s writes it', (_, encode) => {
  const middles = ['!', ' +/~*', 'é😀', '%41%', `'\\`, '"\u001B', '\'"`', `\n${'x'.repeat(90)}\n`];
  for (const secret of middles.map((middle) => `Faded${middle}jam`)) {
    const { message, stack } = failureOf(
      new Error(`${encode(secret)} was rejected`),
      'fatal',
      redactor([secret]),
    );
    expect(message + stack).not.toMatch(/Faded|jam/);
    expect(message).toContain('was rejected');
  }
});

test('an encoded text without a secret stays as it is', () => {
  expect(redactor(['top secret'])('a+b%20c%ff 100%')).toBe('a+b%20c%ff 100%');
});

test('a short secret is hidden only as a whole value', () => {
  const redact = Secrets.of(definition, { nested: [737, 1, 987_654_321] }).forStorage;
  const hidden = [737, '737', 'cvc=737&a', '{"cvc":737}', "{ cvc: '737' }", '{ cvc: 737 }', 987_654_321];
  expect(JSON.stringify(displayed(hidden, redact))).not.toMatch(/\d/);
  const kept = [1, 17_370, 'order=7370', 'pay.js:737:5'];
  expect(displayed(kept, redact)).toEqual(kept);
});
