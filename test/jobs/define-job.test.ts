// @module-tag no-server
import * as v from 'valibot';
import { expect, test } from 'vitest';
import {
  Arg,
  defineJob,
  Job,
  JobDeclarationException,
  JobReconstructionException,
  UnserializableJobException,
} from '../../lib/index.js';
import {
  encodeArguments,
  jobDefinition,
  jobDefinitionOf,
  rebuildJob,
  redactArguments,
  REDACTED,
  Secrets,
} from '../../lib/jobs/index.js';

const stored = (job: object) => JSON.parse(JSON.stringify(encodeArguments(jobDefinitionOf(job), job)));
const rebuilt = (job: object) => rebuildJob(jobDefinitionOf(job), stored(job));
const SECRET = 'hunter2-secret';

class Anything extends defineJob<unknown>('anything') {}

test.for([
  { at: new Date(5), nested: [{ big: 2n ** 70n, bytes: Buffer.from('ab') }] },
  { $date: 'text' },
  { ['__proto__']: { at: new Date(5) } },
  'text',
  0,
  null,
  undefined,
])('the data %o arrives unchanged, in an instance of the subclass', (data) =>
  expect(rebuilt(new Anything(data))).toStrictEqual(new Anything(data)),
);

test('it stores what a class with handle() stores', () => {
  @Job({ name: 'anything' })
  class WithData {
    constructor(@Arg(Object) readonly data: object) {}
    handle(): void {}
  }
  @Job({ name: 'anything' })
  class WithoutData {
    handle(): void {}
  }
  const data = { at: new Date(5), id: 1n };

  expect(stored(new Anything(data))).toEqual(stored(new WithData(data)));
  expect(stored(new Anything(undefined))).toEqual(stored(new WithoutData()));
});

test('only a direct subclass inherits the definition', () => {
  class Login extends defineJob<{ token: string; at: Date }>('login', { sensitive: ['token'] }) {}
  class Further extends Login {}
  expect(() => jobDefinition(Further)).toThrow(JobDeclarationException);
  expect(() => Job()(Login)).toThrow(JobDeclarationException);

  Job()(Further);

  const job = new Further({ token: SECRET, at: new Date(5) });
  expect(rebuilt(job)).toStrictEqual(job);
  const { args } = stored(job);
  expect(Secrets.of(jobDefinition(Further), args).foundIn(args)).toEqual([SECRET]);
});

test('a subclass can have fields, but no constructor that takes something else', () => {
  class WithField extends defineJob<number>('field') {
    readonly label = 'a';
  }
  class Wrapping extends defineJob<{ id: number }>('wrapping') {
    constructor(id: number) {
      super({ id });
    }
  }

  expect(rebuilt(new WithField(1))).toEqual({ data: 1, label: 'a' });
  expect(() => stored(new Wrapping(1))).toThrow(JobDeclarationException);
});

const Checked = defineJob('checked', {
  schema: v.object({ at: v.date(), locale: v.optional(v.string(), 'en') }),
});

test('a schema sees dates, and the worker gets its output', () => {
  expect(rebuilt(new Checked({ at: new Date(5) }))).toEqual({ data: { at: new Date(5), locale: 'en' } });
});

test.for([{ at: SECRET }, null, undefined])('a schema rejects %o at the push and in the worker', (data) => {
  const push = () => stored(new Checked(data));
  const run = () => rebuildJob(jobDefinition(Checked), stored(new Anything(data)));

  expect(push).toThrow(UnserializableJobException);
  expect(run).toThrow(JobReconstructionException);
  for (const call of [push, run]) expect(call).not.toThrow(SECRET);
});

test.for([
  [['token'], { user: 'grace', token: { deep: SECRET } }, { user: 'grace', token: REDACTED }],
  [['token'], { token: Buffer.from(SECRET) }, { token: REDACTED }],
  [['token'], { $date: 1, token: SECRET }, { $object: { $date: REDACTED, token: REDACTED } }],
  [['token'], [{ token: SECRET }], REDACTED],
  [true, { token: SECRET }, REDACTED],
])('sensitive: %o hides the secret in %o', ([sensitive, data, shown]) => {
  const Login = defineJob<unknown>('login', { sensitive });
  const { args } = stored(new Login(data));

  expect(redactArguments(jobDefinition(Login), args)).toEqual({ data: shown });
  expect(Secrets.of(jobDefinition(Login), args).forStorage(`grace: ${SECRET}`)).toBe(`grace: ${REDACTED}`);
  expect(rebuilt(new Login(data))).toEqual({ data });
});

test.for([
  [''],
  [1],
  [undefined],
  ['a', null],
  ['a', v.string()],
  ['a', { retries: 1 }],
  ['a', { queue: '' }],
  ['a', { schema: {} }],
  ['a', { schema: undefined }],
  ['a', { sensitive: 'token' }],
])('invalid declaration %# is rejected', ([name, options]) =>
  expect(() => defineJob(name, options)).toThrow(JobDeclarationException),
);

test('an error names the fields that the schema declares, and no other key', () => {
  const Invite = defineJob('invite', {
    schema: v.object({ guest: v.object({ scores: v.record(v.string(), v.number()) }) }),
  });
  const encode = () =>
    encodeArguments(jobDefinition(Invite), new Invite({ guest: { scores: { hunter2: 'x' } } }));

  expect(encode).toThrow('data.guest.scores.{0}');
  expect(encode).not.toThrow('hunter2');
});
