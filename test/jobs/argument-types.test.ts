// @module-tag no-server
// @module-tag property
import { EntitySchema } from '@mikro-orm/core';
import { MikroORM } from '@mikro-orm/sqlite';
import * as fc from 'fast-check';
import ts from 'typescript';
import { describe, expect, it, onTestFinished } from 'vitest';
import { JobDeclarationException, UnserializableJobException } from '../../lib/contract/index.js';
import {
  Arg,
  encodeArguments,
  Job,
  type JobClass,
  jobDefinition,
  rebuildJob,
  redactArguments,
  Secrets,
  Sensitive,
} from '../../lib/jobs/index.js';
import { mentions } from '../support/mentions.js';

class ItemDto {
  sku = 'a';
  note?: string = 'default';
}

class OrderDto {
  constructor(
    readonly at: Date,
    readonly items: readonly ItemDto[] = [],
  ) {}

  get year(): number {
    return this.at.getUTCFullYear();
  }
}

class Vault {
  readonly #code = 1;

  open(): number {
    return this.#code;
  }
}

const AT = new Date('2026-01-02T03:04:05.678Z');

/** A job with one argument. `type` is its emitted type, and `declarations` are the arguments of its `@Arg()`. */
function jobWith(options: { type?: unknown; declarations?: unknown[]; sensitive?: boolean }): JobClass {
  class Carry {
    constructor(readonly value: unknown) {}
    handle(): void {}
  }
  Reflect.defineMetadata('design:paramtypes', [options.type ?? Object], Carry);
  if (options.declarations) Reflect.apply(Arg, null, options.declarations)(Carry, undefined, 0);
  if (options.sensitive) Sensitive()(Carry, undefined, 0);
  Job()(Carry);
  return Carry;
}

const declared = (...declarations: unknown[]) => jobWith({ declarations });

function store(Carry: JobClass, value: unknown) {
  return JSON.parse(JSON.stringify(encodeArguments(jobDefinition(Carry), new Carry(value)).args));
}

function load(Carry: JobClass, args: never): unknown {
  return Reflect.get(rebuildJob(jobDefinition(Carry), { args }), 'value');
}

const roundTrip = (Carry: JobClass, value: unknown) => load(Carry, store(Carry, value));

function pushError(Carry: JobClass, value: unknown): string {
  try {
    store(Carry, value);
  } catch (error) {
    expect(error).toBeInstanceOf(UnserializableJobException);
    return (error as Error).message;
  }
  throw new Error('The value was accepted.');
}

describe('bigint and Buffer', () => {
  it.each([
    [BigInt, -(2n ** 70n), '-1180591620717411303424'],
    [BigInt, null, null],
    [Buffer, Buffer.from([0, 255, 128]), 'AP+A'],
    [Buffer, Buffer.from('slice').subarray(1, 2), 'bA=='],
    [Buffer, Buffer.alloc(0), ''],
  ])('are stored as strings, by type and by @Arg(): %#', (type, value, stored) => {
    for (const Carry of [jobWith({ type }), declared(type)]) {
      expect(store(Carry, value)).toEqual({ value: stored });
      expect(roundTrip(Carry, value)).toStrictEqual(value);
    }
  });

  it.each([
    [BigInt, 1, 'BigInt()'],
    [BigInt, '1', 'BigInt()'],
    [Buffer, 'text', 'Buffer.from()'],
    [Buffer, new Uint8Array(1), 'Buffer.from()'],
  ])('convert no other type: %#', (type, value, advice) => {
    expect(pushError(jobWith({ type }), value)).toContain(advice);
  });

  it.each([
    [BigInt, 1, 'argument-type'],
    [BigInt, '', 'argument-refused'],
    [BigInt, '0x10', 'argument-refused'],
    [Buffer, [1], 'argument-type'],
    [Buffer, 'not base64!', 'argument-refused'],
  ])('reject an invalid stored value: %#', (type, value, reason) => {
    expect(() => load(jobWith({ type }), { value } as never)).toThrow(expect.objectContaining({ reason }));
  });
});

describe('@Arg(Object)', () => {
  const Carry = declared(Object);

  it('keeps the type of nested dates, bigints and buffers, and of strings that look like them', () => {
    const row = { id: 7n, at: AT, text: AT.toISOString(), files: [{ data: Buffer.from('hi') }] };
    expect(roundTrip(Carry, row)).toStrictEqual(row);
    expect(store(Carry, row).value).toEqual({
      id: { $bigint: '7' },
      at: { $date: '2026-01-02T03:04:05.678000Z' },
      text: '2026-01-02T03:04:05.678Z',
      files: [{ data: { $buffer: 'aGk=' } }],
    });
  });

  it('never reads data as a tag', async () => {
    const key = fc.constantFrom(
      '$date',
      '$bigint',
      '$buffer',
      '$object',
      '$instance',
      '$instance:A',
      '$gt',
      'a',
    );
    const { value } = fc.letrec((tie) => ({
      value: fc.oneof(
        { maxDepth: 4 },
        fc.constantFrom('1', null, AT, 1n, Buffer.from('x')),
        fc.array(tie('value'), { maxLength: 2 }),
        fc.dictionary(key, tie('value'), { maxKeys: 2, noNullPrototype: true }),
      ),
    }));
    await fc.assert(
      fc.property(value, (each) => void expect(roundTrip(Carry, each)).toStrictEqual(each)),
      { numRuns: 500 },
    );
    expect(roundTrip(Carry, { $bigint: '1', dropped: undefined })).toStrictEqual({ $bigint: '1' });
  });

  it('reads a job that was stored before the parameter had it', () => {
    const value = { filter: { $gt: 5 }, at: AT.toISOString() };
    expect(load(Carry, store(jobWith({}), value))).toStrictEqual(value);
  });

  it('accepts only values that it can rebuild, at the depth limit too', () => {
    const nested = (levels: number): unknown => (levels === 0 ? AT : [nested(levels - 1)]);
    expect(roundTrip(Carry, nested(31))).toStrictEqual(nested(31));
    expect(pushError(Carry, nested(32))).toMatch(mentions(32));
  });
});

describe('@Arg(SomeClass)', () => {
  it('rebuilds instances, with their dates and nested instances', () => {
    const orders = [new OrderDto(AT, [new ItemDto()])];
    const rebuilt = roundTrip(declared(OrderDto, ItemDto), orders) as OrderDto[];
    expect(rebuilt).toStrictEqual(orders);
    expect(rebuilt[0]?.year).toBe(2026);
  });

  it('keeps a plain object plain', () => {
    expect(roundTrip(declared(OrderDto), { at: AT })).toStrictEqual({ at: AT });
  });

  it('does not replace an undefined property by its default', () => {
    const item = Object.assign(new ItemDto(), { note: undefined });
    expect((roundTrip(declared(ItemDto), item) as ItemDto).note).toBeUndefined();
  });

  it('does not let a stored key change a prototype', () => {
    const args = JSON.parse('{"value":{"$instance":{"__proto__":{"sku":"x"}}}}');
    expect(Object.getPrototypeOf(load(declared(ItemDto), args))).toBe(ItemDto.prototype);
  });

  it('allows a single class to be renamed, and several to be reordered', () => {
    class Renamed extends ItemDto {}
    expect(load(declared(Renamed, OrderDto), store(declared(ItemDto), new ItemDto()))).toBeInstanceOf(
      Renamed,
    );
    const stored = store(declared(OrderDto, ItemDto), new ItemDto());
    expect(load(declared(ItemDto, OrderDto), stored)).toBeInstanceOf(ItemDto);
    expect(() => load(declared(OrderDto), stored)).toThrow(
      expect.objectContaining({ code: 'JOB_RECONSTRUCTION' }),
    );
  });

  const es2021 = ts.transpile('class Old { #code = 1; open() { return this.#code } }', {
    target: ts.ScriptTarget.ES2021,
  });

  it.each([Map, URL, Vault, class Failure extends Error {}, new Function(`${es2021}; return Old`)()])(
    'rejects a class with hidden state: %o',
    (type) => {
      expect(() => declared(type)).toThrow(JobDeclarationException);
      expect(() => declared(ItemDto, type)).toThrow(mentions(type.name, 'codec'));
    },
  );

  it('rejects two classes with one name', () => {
    const namesake = Object.defineProperty(class extends ItemDto {}, 'name', { value: 'ItemDto' });
    expect(() => declared(ItemDto, namesake)).toThrow(JobDeclarationException);
  });

  it('rebuilds an entity that MikroORM loaded', async () => {
    class Customer {
      id!: number;
      since!: Date;
    }
    const properties = { id: { type: 'number', primary: true }, since: { type: 'Date' } } as const;
    const orm = await MikroORM.init({
      dbName: ':memory:',
      entities: [new EntitySchema({ class: Customer, properties })],
    });
    onTestFinished(() => orm.close());
    await orm.schema.create();
    await orm.em.fork().insert(Customer, { id: 1, since: AT });
    const customer = await orm.em.fork().findOneOrFail(Customer, 1);
    expect(pushError(jobWith({}), customer)).toContain('@Arg(Customer) readonly value');
    const rebuilt = roundTrip(declared(Customer), customer);
    expect(rebuilt).toBeInstanceOf(Customer);
    expect({ ...(rebuilt as Customer) }).toEqual({ id: 1, since: AT });
  });
});

describe('the error of a push', () => {
  class RushDto extends ItemDto {}

  it.each([
    ['a bigint', [], 1n, [BigInt]],
    ['a Buffer', [], Buffer.from('hunter2'), [Buffer]],
    ['a row', [], { password: 'hunter2', at: AT }, [Object]],
    ['a DTO', [], new OrderDto(AT), [OrderDto]],
    ['nested DTOs', [], [new OrderDto(AT, [new ItemDto()])], [OrderDto, ItemDto]],
    ['a class that is not listed', [OrderDto], new OrderDto(AT, [new ItemDto()]), [OrderDto, ItemDto]],
    ['a subclass', [ItemDto], new RushDto(), [ItemDto, RushDto]],
  ])('shows an @Arg() that works, and no key or value, for %s', (_what, before, value, after) => {
    const message = pushError(before.length === 0 ? jobWith({}) : declared(...before), value);
    expect(message).toContain(`@Arg(${after.map(({ name }) => name).join(', ')}) readonly value`);
    expect(message).not.toMatch(/password|hunter2|sku|items|2026/);
    expect(roundTrip(declared(...after), value)).toStrictEqual(value);
  });

  it.each([new Vault(), { at: AT, map: new Map() }])('shows no line that would not work: %o', (value) => {
    expect(pushError(jobWith({}), value)).not.toContain('readonly value');
  });

  it('is announced at boot, with the same line, if the type is a class', () => {
    expect(jobDefinition(jobWith({ type: ItemDto })).args[0]?.warning).toContain(
      '@Arg(ItemDto) readonly value',
    );
  });
});

describe('@Sensitive()', () => {
  const key = Buffer.from('s3cret-key');
  const keyForms = ['s3cret-key', key.toString('hex'), key.toString('base64')];

  it.each([
    [[BigInt], 4111111111111111n, ['4111111111111111']],
    [[Buffer], key, keyForms],
    [[Object], { nested: [key], pin: 123456n }, [...keyForms, '123456']],
    [[ItemDto], Object.assign(new ItemDto(), { sku: 'hunter2' }), ['hunter2']],
  ])('hides every form in logs and in errors: %#', (declarations, value, secrets) => {
    const Carry = jobWith({ declarations, sensitive: true });
    const args = store(Carry, value);
    expect(redactArguments(jobDefinition(Carry), args)).toEqual({ value: '[redacted]' });
    expect(Secrets.of(jobDefinition(Carry), args).foundIn(secrets)).toEqual(expect.arrayContaining(secrets));
  });

  it('reveals neither the position nor the class of an invalid value', () => {
    const Carry = jobWith({ declarations: [OrderDto], sensitive: true });
    expect(pushError(Carry, new OrderDto(AT, [new ItemDto()]))).toBe(pushError(Carry, NaN));
  });

  it("on a parameter of a DTO's constructor hides the whole argument", () => {
    class Login {
      constructor(@Sensitive() readonly password: string) {}
    }
    const Carry = declared(Login);
    expect(redactArguments(jobDefinition(Carry), store(Carry, new Login('hunter2')))).toEqual({
      value: '[redacted]',
    });
  });
});
