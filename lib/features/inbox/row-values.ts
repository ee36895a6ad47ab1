// Turns the JSON that databases and other languages write into the stored form of an argument.
import type { WireValue } from '../../contract/index.js';
import type { ArgumentPlan } from '../../jobs/arguments/argument-plan.js';
import {
  bigintCodec,
  booleanCodec,
  bufferCodec,
  type Codec,
  dateCodec,
} from '../../jobs/arguments/built-in-codecs.js';
import { SCALARS, TAG } from '../../jobs/arguments/tagged-codec.js';
import { InvalidValue, isWireObject } from '../../jobs/arguments/wire-value.js';

const TIME_WITH_ZONE =
  /^(\d{4}-\d\d-\d\d)[T ](\d\d:\d\d)(:\d\d(?:\.\d+)?)? ?(?:Z|([+-])([01]\d|2[0-3])(?::?([0-5]\d))?)$/;

/** Any other key is more likely to be data than the name of a field, so no error shows it. */
export const FIELD_NAME = /^[A-Za-z_]{1,32}\d{0,2}$/;

/** Throws `InvalidValue`. */
export function storedFormOf(plan: ArgumentPlan, value: WireValue): WireValue {
  const codec = plan.codec.schema?.input ?? plan.codec;
  if (codec.classes === undefined) return storedScalarOf(codec, value);
  const dto = codec.classes.find((type) => type === plan.type);
  const needsTag = dto !== undefined && value !== null && tagOf(value) === undefined;
  return withStoredTags(plan, needsTag ? { [`$instance:${dto.name}`]: value } : value);
}

/** `JSON.parse()` rounds a 64-bit id silently, and the job would then act on another record. Throws `InvalidValue`. */
export function withExactNumbers(plan: ArgumentPlan, value: WireValue): WireValue {
  if (Number.isInteger(value) && !Number.isSafeInteger(value))
    throw new InvalidValue(
      'an integer beyond 2^53, which JavaScript would round. Write it as a string, and declare it as a string or a bigint',
    );
  return mapFields(plan, value, withExactNumbers);
}

function storedScalarOf(codec: Codec, given: WireValue): WireValue {
  const [tag, content = null] = tagOf(given) ?? [];
  const value = SCALARS.some((each) => each.codec === codec && each.tag === tag) ? content : given;
  if (codec === dateCodec && typeof value === 'string') return inUtc(value);
  if (codec === bigintCodec && Number.isSafeInteger(value)) return String(value);
  // PostgreSQL and MySQL break base64 into lines.
  if (codec === bufferCodec && typeof value === 'string') return value.replaceAll(/[\r\n]/g, '');
  // The boolean columns of SQLite and MySQL are integers.
  if (codec === booleanCodec && (value === 0 || value === 1)) return value === 1;
  return value;
}

function withStoredTags(plan: ArgumentPlan, value: WireValue): WireValue {
  const [tag, content = null] = tagOf(value) ?? [];
  if (tag === undefined) return mapFields(plan, value, withStoredTags);
  const codec = SCALARS.find((each) => each.tag === tag)?.codec;
  if (codec === undefined) return { [tag]: mapFields(plan, content, withStoredTags) };
  const stored = storedScalarOf(codec, content);
  // The error of the whole argument would not say where the value is.
  codec.decode(stored, []);
  return { [tag]: stored };
}

function tagOf(value: WireValue): [tag: string, content: WireValue] | undefined {
  if (!isWireObject(value)) return undefined;
  const [only, second] = Object.keys(value);
  return only !== undefined && second === undefined && TAG.test(only)
    ? [only, value[only] ?? null]
    : undefined;
}

/**
 * Converts the elements or fields of a value, and adds the name or position of one to its error. It changes the value in place,
 * because a copy of a large one would fill the heap.
 */
function mapFields(plan: ArgumentPlan, value: WireValue, convert: typeof storedFormOf): WireValue {
  if (typeof value !== 'object' || value === null) return value;
  // Each property is an own one, so the assignment is safe for `__proto__` too.
  const fields = value as Record<string | number, WireValue>;
  let index = 0;
  for (const key of Array.isArray(value) ? value.keys() : Object.keys(value)) {
    try {
      fields[key] = convert(plan, fields[key] ?? null);
    } catch (error) {
      if (!(error instanceof InvalidValue)) throw error;
      if (typeof key === 'number') throw error.within(`[${index}]`);
      const isShown = !plan.sensitive && plan.sensitiveFields === undefined && FIELD_NAME.test(key);
      throw error.within(isShown ? `.${key}` : `.{${index}}`);
    }
    index += 1;
  }
  return value;
}

function inUtc(text: string): string {
  const [, day, time, seconds = ':00', sign = '+', hours = 0, minutes = 0] = TIME_WITH_ZONE.exec(text) ?? [];
  if (day === undefined) throw new InvalidValue('not an ISO 8601 time with Z or an offset');
  const local = dateCodec.decode(`${day}T${time}${seconds}Z`, []) as Date;
  const offsetMs = (Number(hours) * 60 + Number(minutes)) * (sign === '+' ? 60_000 : -60_000);
  return new Date(local.getTime() - offsetMs).toISOString();
}
