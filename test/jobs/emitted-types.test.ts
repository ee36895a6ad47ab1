// @module-tag no-server
import 'reflect-metadata';
import { Optional } from '@nestjs/common';
import { transformSync } from 'rolldown/utils';
import ts from 'typescript';
import { describe, expect, it } from 'vitest';
import * as jobs from '../../lib/jobs/index.js';
import { mentions } from '../support/mentions.js';

type Compile = (source: string) => string;

const tsc =
  (strictNullChecks: boolean): Compile =>
  (source) =>
    ts.transpileModule(source, {
      compilerOptions: {
        target: ts.ScriptTarget.ES2022,
        module: ts.ModuleKind.ESNext,
        experimentalDecorators: true,
        emitDecoratorMetadata: true,
        strictNullChecks,
      },
    }).outputText;

const oxc: Compile = (source) =>
  transformSync('job.ts', source, {
    decorator: { legacy: true, emitDecoratorMetadata: true },
    helpers: { mode: 'External' },
  }).code;

const withoutMetadata: Compile = (source) =>
  ts.transpileModule(source, {
    compilerOptions: { target: ts.ScriptTarget.ES2022, experimentalDecorators: true },
  }).outputText;

/** What bundlers' helpers do, under one name each. */
const babelHelpers = {
  decorate: (decorators: readonly ((target: unknown) => unknown)[], target: unknown): unknown => {
    for (const decorator of decorators.toReversed()) decorator(target);
    return target;
  },
  decorateParam:
    (index: number, decorator: (...place: unknown[]) => void) => (target: unknown, method?: unknown) =>
      decorator(target, method, index),
  decorateMetadata: (key: string, value: unknown) => Reflect.metadata(key, value),
};

const SOURCE = `
  enum Status { Open = 'open', Done = 'done' }
  @Job()
  class Mixed {
    constructor(
      readonly text: string,
      readonly maybeText: string | null,
      readonly literal: 'a' | 'b',
      readonly count: number,
      readonly at: Date,
      readonly maybeAt: Date | null,
      readonly status: Status,
      readonly list: string[],
      readonly shape: { a: number },
      readonly either: string | number,
      readonly big: bigint,
      readonly bytes: Buffer,
      @Optional() readonly optional?: string,
      @Arg(Date) readonly declared: Date | null = null,
    ) {}
    handle() {}
  }
  return { Mixed, Status };
`;

interface Classes {
  readonly Mixed: jobs.JobClass;
  readonly Status: { readonly Open: string };
}

function evaluate(compile: Compile): Classes {
  const code = compile(`export const classes = (() => {${SOURCE}})();`)
    .replace(/^import .*$/gm, '')
    .replace(/export const classes\s*=/, 'return ')
    .replace(/export\s*\{[^}]*\};?\s*$/, '');
  const run = new Function('Job', 'Arg', 'Optional', 'babelHelpers', code.replaceAll('"use strict";', ''));
  return run(jobs.Job, jobs.Arg, Optional, babelHelpers) as Classes;
}

/** The arguments in order, with one replaced. */
function argumentsWith(replaced: { readonly [name: string]: unknown } = {}): unknown[] {
  const all = {
    text: 'x',
    maybeText: 'y',
    literal: 'a',
    count: 1,
    at: new Date(5),
    maybeAt: null,
    status: 'open',
    list: ['a'],
    shape: { a: 1 },
    either: 2,
    big: 2n ** 64n,
    bytes: Buffer.from('hi'),
    optional: undefined,
    declared: new Date(7),
    ...replaced,
  };
  return Object.values(all);
}

function roundTrip(Mixed: jobs.JobClass, replaced?: { readonly [name: string]: unknown }): object {
  const definition = jobs.jobDefinition(Mixed);
  const encoded = jobs.encodeArguments(definition, new Mixed(...argumentsWith(replaced)));
  return jobs.rebuildJob(definition, JSON.parse(JSON.stringify(encoded)));
}

const COMPILERS: readonly (readonly [name: string, compile: Compile])[] = [
  ['tsc with strictNullChecks', tsc(true)],
  ['tsc without strictNullChecks', tsc(false)],
  ['oxc', oxc],
];

describe.each(COMPILERS)('types as %s emits them', (_name, compile) => {
  it('round-trip every argument, and null', () => {
    const { Mixed } = evaluate(compile);
    expect(roundTrip(Mixed)).toEqual(new Mixed(...argumentsWith()));
    for (const name of ['text', 'maybeText', 'count', 'at', 'status', 'list', 'declared']) {
      expect(Reflect.get(roundTrip(Mixed, { [name]: null }), name)).toBeNull();
    }
  });

  it('reject another primitive, and a string for a Date', () => {
    const { Mixed } = evaluate(compile);
    expect(() => roundTrip(Mixed, { text: 1 })).toThrow(mentions('text', 'number', 'string'));
    expect(() => roundTrip(Mixed, { count: '1' })).toThrow(mentions('count', 'string', 'number'));
    expect(() => roundTrip(Mixed, { at: 'now' })).toThrow(mentions('at', 'string', 'Date'));
  });

  it('accept any value for Object', () => {
    const { Mixed } = evaluate(compile);
    expect(Reflect.get(roundTrip(Mixed, { either: 'text' }), 'either')).toBe('text');
    expect(Reflect.get(roundTrip(Mixed, { list: { no: 'list' } }), 'list')).toEqual({ no: 'list' });
  });
});

describe('a Date | null', () => {
  it('is rejected with advice if the emitted type is Object', () => {
    const { Mixed } = evaluate(tsc(true));
    expect(() => roundTrip(Mixed, { maybeAt: new Date(0) })).toThrow(mentions('maybeAt', '@Arg(Date)'));
  });

  it('is serializable if the compiler emits Date', () => {
    const { Mixed } = evaluate(tsc(false));
    expect(Reflect.get(roundTrip(Mixed, { maybeAt: new Date(3) }), 'maybeAt')).toEqual(new Date(3));
  });
});

describe('a toolchain that emits no types', () => {
  it('accepts any JSON value, and still applies @Arg()', () => {
    const { Mixed } = evaluate(withoutMetadata);
    const untyped = { at: null, big: null, bytes: null };
    expect(Reflect.get(roundTrip(Mixed, { ...untyped, text: 5 }), 'text')).toBe(5);
    expect(Reflect.get(roundTrip(Mixed, untyped), 'declared')).toEqual(new Date(7));
    expect(() => roundTrip(Mixed)).toThrow(mentions('at', '@Arg(Date)'));
  });
});
