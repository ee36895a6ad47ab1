// @module-tag no-server
import { Optional } from '@nestjs/common';
import { describe, expect, it } from 'vitest';
import { InvalidQueueArgumentException, JobDeclarationException } from '../../lib/contract/index.js';
import {
  Arg,
  encodeArguments,
  Handle,
  isJobClass,
  Job,
  jobDefinition,
  jobDefinitionOf,
  rebuildJob,
  redactArguments,
  Sensitive,
  uniqueKeyOf,
  type JobInstance,
  type JobOptions,
} from '../../lib/jobs/index.js';
import { mentions } from '../support/mentions.js';

@Job({ queue: 'mail', maxAttempts: 5, backoff: [10, 60, 300], aliases: ['SendWelcomeMail'] })
class SendWelcomeEmail {
  constructor(
    readonly email: string,
    @Sensitive() private readonly token: string,
    readonly at: Date,
    @Optional() readonly note?: string,
    readonly tries = 3,
  ) {}

  @Handle()
  handle(): string {
    return this.token;
  }
}

/** Through JSON text, as every backend carries it. */
function roundTrip(job: JobInstance): JobInstance {
  const definition = jobDefinitionOf(job);
  return rebuildJob(definition, JSON.parse(JSON.stringify(encodeArguments(definition, job))));
}

const planOf = (target: unknown): unknown[] =>
  jobDefinition(target).args.map(({ property, sensitive, optional }) => [property, sensitive, optional]);

describe('@Job()', () => {
  it('reads what a class declares, once, with defaults for the rest', () => {
    const definition = jobDefinition(SendWelcomeEmail);
    expect(definition).toMatchObject({
      target: SendWelcomeEmail,
      name: 'SendWelcomeEmail',
      aliases: ['SendWelcomeMail'],
      queue: 'mail',
      connection: null,
      maxAttempts: 5,
      backoff: [10, 60, 300],
      priority: 0,
      leaseSeconds: null,
      timeoutSeconds: null,
      inject: null,
    });
    expect(jobDefinition(SendWelcomeEmail)).toBe(definition);
    expect(planOf(SendWelcomeEmail)).toEqual([
      ['email', false, false],
      ['token', true, false],
      ['at', false, false],
      ['note', false, true],
      ['tries', false, true],
    ]);
  });

  it('rebuilds an equal instance, and leaves out what is undefined', () => {
    const job = new SendWelcomeEmail('a@b.c', 'secret', new Date(5));
    expect(encodeArguments(jobDefinitionOf(job), job).args).toEqual({
      email: 'a@b.c',
      token: 'secret',
      at: '1970-01-01T00:00:00.005000Z',
      tries: 3,
    });
    expect(roundTrip(job)).toEqual(job);
  });

  const refused: readonly (readonly [what: string, options: object, facts: readonly (string | number)[]])[] =
    [
      ['an unknown option', { queu: 'mail' }, ['queu', 'aliases']],
      ['a bad queue', { queue: 'a b' }, ['queue', 80, 'a b']],
      ['a bad connection', { connection: '' }, ['connection', 80]],
      ['an empty name', { name: '' }, ['name']],
      ['a broken name', { name: 'a\ud800' }, ['name']],
      ['aliases that are none', { aliases: 'Old' }, ['aliases']],
      ['an alias that is none', { aliases: [''] }, ['aliases']],
      ['negative attempts', { maxAttempts: -1 }, ['maxAttempts', -1]],
      ['a priority out of range', { priority: 101 }, ['priority', -100, 101]],
      ['no lease', { leaseSeconds: 0 }, ['leaseSeconds']],
      ['a timeout without end', { timeoutSeconds: Infinity }, ['timeoutSeconds']],
      ['a negative backoff', { backoff: -1 }, ['backoff', -1]],
      ['an empty backoff', { backoff: [] }, ['backoff']],
      ['a backoff with a hole', { backoff: [1, NaN] }, ['backoff']],
      ['a backoff without base', { backoff: { factor: 2 } }, ['backoff', 'base']],
      ['a backoff that shrinks', { backoff: { base: 1, factor: 0.5 } }, ['factor']],
      ['too much jitter', { backoff: { base: 1, jitter: 2 } }, ['jitter']],
      ['a backoff with a typing error', { backoff: { base: 1, maximum: 2 } }, ['backoff', 'max']],
      ['args that are no list', { args: 'a' }, ['args']],
      ['inject that is no list', { inject: {} }, ['inject']],
    ];
  it.each(refused)('rejects %s', (_what, options, facts) => {
    class Mail {
      handle(): void {}
    }
    const decorate = (): void => Job(options as JobOptions)(Mail);
    expect(decorate).toThrow(JobDeclarationException);
    expect(decorate).toThrow(mentions('Mail', ...facts));
  });

  it.each([0, 5, [1, 2], { base: 2, factor: 2, max: 9, jitter: 0.5 }, () => 4])(
    'takes a backoff %#',
    (backoff) => {
      class Mail {
        handle(): void {}
      }
      Job({ backoff })(Mail);
      expect(jobDefinition(Mail).backoff).toEqual(backoff);
    },
  );

  it('rejects a class without a name, or decorated twice', () => {
    expect(() =>
      Job()(
        (() =>
          class {
            handle(): void {}
          })(),
      ),
    ).toThrow(mentions('@Job({ name'));
    expect(() => Job()(SendWelcomeEmail)).toThrow(mentions('SendWelcomeEmail', '@Job()'));
  });
});

describe('inheritance', () => {
  abstract class Base {
    constructor(
      protected readonly tenant: string,
      @Sensitive() protected readonly token: string,
      @Arg(Date) protected readonly due: Date | null = null,
    ) {}
    @Handle() handle(): string {
      return this.token;
    }
  }

  @Job()
  class Direct extends Base {}

  @Job()
  class Passing<T> extends Base {
    constructor(
      tenant: string,
      token: string,
      readonly items: T[],
      due?: Date | null,
    ) {
      super(tenant, token, due);
    }
  }

  class Undecorated extends Direct {}

  it('inherits arguments, @Sensitive() and codecs, without and with a constructor', () => {
    expect(planOf(Direct)).toEqual([
      ['tenant', false, false],
      ['token', true, false],
      ['due', false, true],
    ]);
    expect(planOf(Passing)).toEqual([
      ['tenant', false, false],
      ['token', true, false],
      ['items', false, false],
      ['due', false, true],
    ]);
    const jobs = [new Direct('a', 'b', new Date(1)), new Passing('a', 'b', [1, { x: 2 }], new Date(2))];
    for (const job of jobs) expect(roundTrip(job)).toEqual(job);
  });

  it('does not treat an undecorated subclass as a job', () => {
    expect([isJobClass(Direct), isJobClass(Undecorated), isJobClass(Base), isJobClass(null)]).toEqual([
      true,
      false,
      false,
      false,
    ]);
    expect(() => jobDefinitionOf(new Undecorated('a', 'b'))).toThrow(
      mentions('Undecorated', 'Direct', '@Job()'),
    );
  });
});

describe('jobDefinitionOf()', () => {
  it('uses the class, whatever the arguments are named', () => {
    @Job()
    class Odd {
      constructor(override_: string) {
        Reflect.set(this, 'unused', 1);
        this.value = override_;
      }
      readonly value: string;
      @Handle() handle(): void {}
    }
    const job = Object.assign(new Odd('x'), { constructor: SendWelcomeEmail });
    expect(jobDefinitionOf(job).target).toBe(Odd);
  });

  it.each([
    ['a plain object', { handle: () => 1 }],
    ['an object without a prototype', Object.create(null)],
    ['null', null],
    ['text', 'SendMail'],
  ])('rejects %s', (_what, value) => {
    expect(() => jobDefinitionOf(value)).toThrow(JobDeclarationException);
    expect(() => jobDefinitionOf(value)).toThrow(mentions('@Job()'));
  });

  it('rejects a class in place of an instance, and an instance of a class without @Job()', () => {
    expect(() => jobDefinitionOf(SendWelcomeEmail)).toThrow(JobDeclarationException);
    expect(() => jobDefinitionOf(new Map())).toThrow(mentions('Map', '@Job()'));
  });
});

describe('decorators in the wrong place', () => {
  class Mail {
    static handle(): void {}
    handle(): void {}
    run(): void {}
  }
  it.each([
    [
      '@Handle() on another method',
      () => Handle()(Mail.prototype, 'run' as 'handle', {}),
      ['@Handle()', 'run'],
    ],
    ['@Handle() on a static method', () => Handle()(Mail, 'handle', {}), ['@Handle()', 'static']],
    [
      '@Sensitive() on a method',
      () => Sensitive()(Mail.prototype as never, 'run' as never, 0),
      ['@Sensitive()', 'run'],
    ],
    [
      '@Arg() on a method',
      () => Arg(Date)(Mail.prototype as never, 'run' as never, 0 as never),
      ['@Arg()', 'run'],
    ],
    [
      '@Arg() of nothing',
      () => Arg(undefined as never)(Mail, undefined, 1 as never),
      ['@Arg()', 2, 'undefined'],
    ],
    ['@Arg() of a class', () => Arg(Map as never)(Mail, undefined, 0 as never), ['@Arg()', 'Map']],
    ['@Arg() of an empty object', () => Arg({} as never)(Mail, undefined, 0 as never), ['@Arg()', 'object']],
  ])('%s is rejected', (_what, decorate, facts) => {
    expect(decorate).toThrow(JobDeclarationException);
    expect(decorate).toThrow(mentions('Mail', ...facts));
  });
});

describe('redactArguments()', () => {
  const definition = jobDefinition(SendWelcomeEmail);

  it('hides what is sensitive and what the class does not know', () => {
    expect(redactArguments(definition, { email: 'a@b.c', token: 'secret', oldToken: 'secret' })).toEqual({
      email: 'a@b.c',
      token: '[redacted]',
      oldToken: '[redacted]',
    });
  });

  it('hides everything of an unknown class, and when redacting fails', () => {
    expect(redactArguments(null, { email: 'a@b.c' })).toEqual({ email: '[redacted]' });
    const throwing = {
      get email(): string {
        throw new Error('secret');
      },
      note: 'shown otherwise',
    };
    expect(redactArguments(definition, throwing)).toEqual({ email: '[redacted]', note: '[redacted]' });
    const broken = new Proxy(
      {},
      {
        ownKeys: () => {
          throw new Error('secret');
        },
      },
    );
    expect(redactArguments(definition, broken)).toEqual({});
  });

  it('shares nothing with the stored arguments', () => {
    @Job()
    class Listing {
      constructor(readonly items: number[]) {}
      @Handle() handle(): void {}
    }
    const stored = { items: [1] };
    expect(redactArguments(jobDefinition(Listing), stored)['items']).not.toBe(stored.items);
  });
});

describe('uniqueKeyOf()', () => {
  class Keyed {
    constructor(readonly key: unknown) {}
    uniqueKey(): unknown {
      return this.key;
    }
    handle(): void {}
  }
  Job()(Keyed);

  it('calls the method of the job, and returns null for a job that has none', () => {
    expect(uniqueKeyOf(new Keyed('order-1'))).toBe('order-1');
    expect(uniqueKeyOf(new SendWelcomeEmail('a', 'b', new Date(0)))).toBeNull();
  });

  it.each([
    ['an empty key', ''],
    ['no key', undefined],
    ['a number', 5],
    ['a long key', 'x'.repeat(256)],
    ['a promise', Promise.resolve('x')],
  ])('rejects %s', (_what, key) => {
    expect(() => uniqueKeyOf(new Keyed(key))).toThrow(InvalidQueueArgumentException);
    expect(() => uniqueKeyOf(new Keyed(key))).toThrow(mentions('Keyed.uniqueKey()', 255));
  });
});

describe('an argument that cannot be read from the instance', () => {
  it('is rejected with the name of the property, also where its getter throws', () => {
    class Lost {
      constructor(value: string) {
        Object.assign(this, { other: value });
      }
      handle(): void {}
    }
    Job({ args: ['value'] })(Lost);
    expect(() => encodeArguments(jobDefinition(Lost), new Lost('x'))).toThrow(
      mentions('Lost', 'value', '@Job({ args'),
    );

    class Throwing {
      get value(): string {
        throw new Error('secret');
      }
      handle(): void {}
      constructor(readonly other: string) {}
    }
    Job({ args: ['value'] })(Throwing);
    expect(() => encodeArguments(jobDefinition(Throwing), new Throwing('x'))).toThrow(
      mentions('Throwing', 'value', 'getter'),
    );
  });
});
