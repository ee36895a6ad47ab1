// @module-tag no-server
import { describe, expect, it } from 'vitest';
import { JobDeclarationException } from '../../lib/contract/index.js';
import { encodeArguments, Handle, Job, type JobClass, jobDefinition } from '../../lib/jobs/index.js';
import { mentions } from '../support/mentions.js';
import { Money, money, Price } from './argument-jobs.js';

class Address {
  constructor(
    readonly street: string,
    readonly zip: string,
  ) {}

  /** A plain object has one too. */
  toString(): string {
    return `${this.street}, ${this.zip}`;
  }
}

class HomeAddress extends Address {
  get isHome(): boolean {
    return true;
  }
}

class Mailer {
  send(): void {}
}

class NightMailer extends Mailer {}

class Tags extends Array<string> {}

/** A job with one argument, as if TypeScript had emitted `type` for it. */
function jobOf(type: unknown): JobClass {
  class SendLetter {
    constructor(readonly value: unknown) {}

    @Handle()
    handle(): void {}
  }
  Reflect.defineMetadata('design:paramtypes', [type], SendLetter);
  Job()(SendLetter);
  return SendLetter;
}

const warningOf = (type: unknown) => jobDefinition(jobOf(type)).args[0]?.warning;

describe('an argument whose type is a class', () => {
  it.each([Mailer, NightMailer, Map, Set, Uint8Array, Promise, RegExp, URL, Symbol])(
    'is rejected at decoration if no value of that type is serializable: %o',
    (type) => {
      expect(() => jobOf(type)).toThrow(JobDeclarationException);
      expect(() => jobOf(type)).toThrow(mentions('SendLetter', 'value', type.name, '@Arg', 'handle()'));
    },
  );

  it.each([Address, HomeAddress, Tags])(
    'accepts a plain object of its shape, and warns at boot: %o',
    (type) => {
      expect(warningOf(type)).toMatch(mentions('SendLetter', 'value', type.name, '@Arg'));
      const SendLetter = jobOf(type);
      const value = { street: 'Elm', zip: '1' };
      expect(encodeArguments(jobDefinition(SendLetter), new SendLetter(value)).args).toEqual({ value });
    },
  );

  it('stores instances with a codec, and does not warn', () => {
    expect(jobDefinition(Price).args[0]?.warning).toBeNull();
    expect(encodeArguments(jobDefinition(Price), new Price(new Money(5n, 'EUR'))).args).toEqual({
      value: money.encode(new Money(5n, 'EUR')),
    });
  });

  it.each([
    String,
    Number,
    Boolean,
    Date,
    BigInt,
    Buffer,
    Object,
    Array,
    Function,
    undefined,
    { Open: 'open' },
  ])('causes no warning for %o', (type) => {
    expect(warningOf(type)).toBeNull();
  });
});
