// @module-tag no-server
// @module-tag property
import { isDeepStrictEqual } from 'node:util';
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { QueueException, UnserializableJobException } from '../../lib/contract/index.js';
import { encodeArguments, jobDefinition, rebuildJob, redactArguments } from '../../lib/jobs/index.js';
import { Anything, MaybeAt, Secret } from './argument-jobs.js';

const definition = jobDefinition(Anything);
const key = fc.oneof(
  fc.string({ unit: 'binary' }),
  fc.constantFrom('__proto__', 'constructor', 'toString', 'length'),
);
const scalar = fc.oneof(
  fc.constant(null),
  fc.boolean(),
  fc.double({ noNaN: true, noDefaultInfinity: true }).map((value) => (value === 0 ? 0 : value)),
  fc.string({ unit: 'binary' }),
);
/** Every value that JSON can carry, with keys that name properties of every object. */
const { wire } = fc.letrec((tie) => ({
  wire: fc.oneof({ maxDepth: 5 }, scalar, tie('list'), tie('object')),
  list: fc.array(tie('wire'), { maxLength: 6 }),
  object: fc
    .array(fc.tuple(key, tie('wire')), { maxLength: 6 })
    // fromEntries defines, it does not assign: __proto__ becomes an own key.
    .map((entries) => Object.fromEntries(entries) as unknown),
}));
/** Whatever an application may hand over by mistake. */
const junk = fc.anything({
  withBigInt: true,
  withBoxedValues: true,
  withDate: true,
  withMap: true,
  withNullPrototype: true,
  withObjectString: true,
  withSet: true,
  withSparseArray: true,
  withTypedArray: true,
  key: fc.oneof(key, fc.string({ unit: 'binary-ascii' })),
});

function throughText(value: unknown): unknown {
  const text = JSON.stringify(encodeArguments(definition, new Anything(value)));
  return Reflect.get(rebuildJob(definition, JSON.parse(text)), 'value');
}

describe('arguments', () => {
  it('round-trip any JSON value', async () => {
    await fc.assert(
      fc.property(wire, (value) => isDeepStrictEqual(throughText(value), value)),
      { numRuns: 2_000 },
    );
  });

  it('share nothing with the original', async () => {
    await fc.assert(
      fc.property(wire, (value) => {
        const rebuilt = rebuildJob(definition, encodeArguments(definition, new Anything(value)));
        const shared = containersOf(value);
        return containersOf(Reflect.get(rebuilt, 'value')).every((container) => !shared.includes(container));
      }),
    );
  });

  it('either round-trip or are rejected with UnserializableJobException', async () => {
    let refused = 0;
    await fc.assert(
      fc.property(junk, (value) => {
        try {
          expect(normalized(throughText(value))).toEqual(normalized(value));
        } catch (error) {
          if (!(error instanceof UnserializableJobException)) throw error;
          refused += 1;
        }
      }),
      { numRuns: 3_000 },
    );
    expect(refused).toBeGreaterThan(0);
  });

  it('keep every Date that RFC 3339 can write', async () => {
    const dates = fc.date({
      min: new Date('0000-01-01T00:00:00Z'),
      max: new Date('9999-12-31T23:59:59.999Z'),
      noInvalidDate: true,
    });
    await fc.assert(
      fc.property(dates, (value) => {
        const encoded = encodeArguments(jobDefinition(MaybeAt), new MaybeAt(value));
        expect(encoded.args['value']).toMatch(/^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{6}Z$/);
        expect(rebuildJob(jobDefinition(MaybeAt), encoded)).toEqual(new MaybeAt(value));
      }),
    );
  });

  it('are rebuilt or rejected with an error of the package, whatever is stored', async () => {
    const stored = fc.oneof(
      fc.dictionary(key, wire),
      wire.map((value) => ({ value })),
    );
    await fc.assert(
      fc.property(stored, fc.constantFrom(Anything, MaybeAt, Secret), (args, target) => {
        try {
          rebuildJob(jobDefinition(target), { args } as never);
        } catch (error) {
          if (!(error instanceof QueueException)) throw error;
        }
        return true;
      }),
    );
  });

  it('are redacted without an error and without a sensitive value, whatever is stored', async () => {
    await fc.assert(
      fc.property(fc.dictionary(key, wire), (args) => {
        const shown = redactArguments(jobDefinition(Secret), args as never);
        return Object.values(shown).every((value) => value === '[redacted]');
      }),
    );
  });
});

/** Removes what storing may change: the sign of zero, a null prototype and undefined properties. */
function normalized(value: unknown): unknown {
  if (value === 0) return 0;
  if (Array.isArray(value)) return value.map(normalized);
  if (typeof value !== 'object' || value === null) return value;
  const prototype: unknown = Object.getPrototypeOf(value);
  if (prototype !== null && prototype !== Object.prototype) return value;
  const entries = Object.entries(value).filter(([, entry]) => entry !== undefined);
  return new Map(entries.map(([name, entry]) => [name, normalized(entry)]));
}

function containersOf(value: unknown): object[] {
  if (typeof value !== 'object' || value === null) return [];
  return [value, ...Object.values(value).flatMap(containersOf)];
}
