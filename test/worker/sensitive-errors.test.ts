import { expect, test } from 'vitest';
import { Job, jobDefinition, secretsOf, Sensitive } from '../../lib/jobs/index.js';
import { failureOf } from '../../lib/queue/index.js';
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

test('secrets are the texts and numbers of sensitive arguments, however deep, of four characters or more', () => {
  const args = {
    open: 'visible',
    token: 'top-secret',
    nested: { key: ['deep-secret', 'abc', 12_345, null, { more: 'abcd' }] },
  };
  expect([...secretsOf(definition, args)].sort()).toEqual(['12345', 'abcd', 'deep-secret', 'top-secret']);
  expect(secretsOf(definition, { open: 'visible' })).toEqual([]);
  // Of a class that nobody lists nothing tells which are sensitive.
  expect([...secretsOf(null, { open: 'visible' })]).toEqual(['visible']);
});

test('a long list of secrets is handled', () => {
  const nested = Array.from({ length: 200_000 }, (_, index) => (index < 10 ? `secret ${index}` : index));
  const secrets = secretsOf(definition, { open: '', token: null, nested });
  expect(failureOf(new Error('secret 9, 199999 and 999'), 'fatal', secrets).message).toBe(
    '[redacted], [redacted] and 999',
  );
});

test('a secret is taken out of name, message and stack, also as JSON and URLs write it, the longest first', () => {
  const secrets = ['pass"word', 'pass"word and more'];
  const error = new Error(
    `x pass"word and more, ${JSON.stringify('pass"word')}, ${encodeURIComponent('pass"word')}`,
  );
  error.name = 'pass"word';
  const failure = failureOf(error, 'fatal', secrets);
  expect(failure.message).toBe('x [redacted], "[redacted]", [redacted]');
  expect(failure.error).toBe('[redacted]');
  expect(failure.stack).toContain(failure.message);
  expect(failure.stack).not.toMatch(/pass.{1,3}word/);
});

test('a secret at the place where a long message is cut leaves no part of itself', () => {
  const { message } = failureOf(new Error(`${'x'.repeat(8_188)}top-secret`), 'fatal', ['top-secret']);
  expect(message).not.toContain('top');
});

test('a secret that is no well-formed text, or empty of meaning to a pattern, is taken out too', () => {
  const failure = failureOf(new Error('a \ud800bcd b $& c (.*) d'), 'fatal', ['\ud800bcd', '$& c', '(.*)']);
  expect(failure.message).toBe('a [redacted] b [redacted] [redacted] d');
});

test('an error that cannot be read is handled', () => {
  const hostile = new Error('x');
  Object.defineProperty(hostile, 'stack', {
    get: () => {
      throw new Error('no stack');
    },
  });
  expect(failureOf(hostile, 'fatal', ['secret'])).toMatchObject({ message: 'x', stack: null });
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
