import { randomBytes } from 'node:crypto';
import 'reflect-metadata';
import type { JobBody, JobHeader, WireValue } from '../../contract/index.js';
import { Job } from '../../jobs/index.js';
import type { RawItem } from './harness.js';

/** Shorter than every lease that the suite configures. */
export const SHORT_LEASE_SECONDS = 1;
/** Longer than every lease that the suite configures. */
export const LONG_LEASE_SECONDS = 1_800;

/** A job that is identified by its text. */
@Job({ name: 'conformance.note' })
export class Note {
  constructor(readonly text: string) {}

  handle(): void {}
}

/** A job that carries any value at all. */
@Job({ name: 'conformance.parcel' })
export class Parcel {
  constructor(readonly contents: WireValue) {}

  handle(): void {}
}

@Job({ name: 'conformance.short-lease', leaseSeconds: SHORT_LEASE_SECONDS })
export class ShortLeaseNote extends Note {}

@Job({ name: 'conformance.long-lease', leaseSeconds: LONG_LEASE_SECONDS })
export class LongLeaseNote extends Note {}

/** A job with its own defaults. */
@Job({ name: 'conformance.settled', queue: 'conformance-settled', maxAttempts: 7 })
export class NoteWithSettings extends Note {}

/** Not a job, because `@Job()` is missing. */
export class NoJob {
  handle(): void {}
}

type Raw = Omit<RawItem, 'queue'>;
export type Fields = { readonly [field: string]: unknown };

/** One way in which a stored item can be malformed. */
export interface MalformedKind {
  /** The name to list in `ConformanceHarness.cannotHold`. */
  readonly kind: string;
  readonly make: () => Raw;
}

export const goodHeader: JobHeader = {
  v: 1,
  serial: 0,
  attempts: 0,
  deferrals: 0,
  graceRounds: 0,
  leaseSeconds: null,
  priority: 0,
  rank: 0,
  uniqueKey: null,
};

export function goodBody(): JobBody {
  return {
    id: randomBytes(16).toString('hex'),
    pushedAt: new Date().toISOString(),
    class: 'conformance.note',
    args: { text: 'raw' },
    maxAttempts: null,
    metadata: {},
    chain: [],
  };
}

/** A valid item with some fields replaced. A field that is undefined is left out. */
export function rawItem(header: Fields = {}, body: Fields = {}): Raw {
  return { header: { ...goodHeader, ...header }, body: JSON.stringify({ ...goodBody(), ...body }) };
}

const kind = (name: string, make: () => Raw): MalformedKind => ({ kind: name, make });
const text = (body: string | Uint8Array): Raw => ({ header: { ...goodHeader }, body });

const bytes: readonly MalformedKind[] = [
  kind('body: empty', () => text('')),
  kind('body: no JSON', () => text('not json at all')),
  kind('body: JSON cut short', () => text(JSON.stringify(goodBody()).slice(0, -5))),
  kind('body: two JSON texts', () => text(JSON.stringify(goodBody()).repeat(2))),
  kind('body: not UTF-8', () => text(new Uint8Array([0x7b, 0x22, 0xff, 0xfe, 0x22, 0x7d]))),
  kind('body: a NUL byte', () => text(new Uint8Array([0]))),
  kind('body: UTF-8 cut within a character', () => text(new TextEncoder().encode('{"a":"é').slice(0, -1))),
  ...['null', '[]', '"text"', '7', 'true', '{}'].map((json) => kind(`body: ${json}`, () => text(json))),
];

/** Invalid values for each field of the body. */
const bodyFields: readonly (readonly [field: keyof JobBody, ...values: unknown[]])[] = [
  ['id', undefined, null, 7, '', 'x'.repeat(32), 'a'.repeat(31), 'A'.repeat(32)],
  ['pushedAt', undefined, null, 1_700_000_000, 'yesterday', '2026-02-31T99:00:00Z', '2026-01-01 00:00:00'],
  ['class', undefined, null, 7, '', ['conformance.note']],
  ['args', undefined, null, [], 'text', 7],
  ['maxAttempts', undefined, '3', -1, 1.5, 1e300],
  ['metadata', undefined, null, [], { tenant: 7 }, 'text'],
  ['chain', undefined, null, {}, [7], [{}], [{ queue: 'bad name' }]],
];

/** Invalid values for each field of the header. `rank` is left out, because only the backend uses it. */
const headerFields: readonly (readonly [field: keyof JobHeader, ...values: unknown[]])[] = [
  ['v', undefined, null, '1', 0, -1, 1.5],
  ['serial', undefined, null, 'many', -1, 1.5],
  ['attempts', undefined, null, 'many', -1, 1.5, 1e300],
  ['deferrals', undefined, null, 'many', -1, 1.5],
  ['graceRounds', undefined, null, 'many', -1, 1.5],
  ['leaseSeconds', 'long', 0, -1],
  ['priority', undefined, null, 'high', 101, -101, 0.5],
  ['uniqueKey', 7, 'not a hash', ''],
];

function shapeOf(value: unknown): string {
  if (value === undefined) return 'missing';
  const json = JSON.stringify(value);
  return json.length > 20 ? `${json.slice(0, 8)}… (${json.length})` : json;
}

/** Every kind of malformed item that the suite stores. */
export const malformedKinds: readonly MalformedKind[] = [
  ...bytes,
  ...bodyFields.flatMap(([field, ...values]) =>
    values.map((value) => kind(`body.${field}: ${shapeOf(value)}`, () => rawItem({}, { [field]: value }))),
  ),
  kind('header: unreadable', () => ({ ...rawItem(), header: null })),
  ...headerFields.flatMap(([field, ...values]) =>
    values.map((value) => kind(`header.${field}: ${shapeOf(value)}`, () => rawItem({ [field]: value }))),
  ),
];
