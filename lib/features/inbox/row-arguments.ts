// Builds a job from the column `args`. docs/guides/inbox.md describes its format, which is public.
import {
  InvalidQueueArgumentException,
  JobReconstructionException,
  MAX_BODY_LEVELS,
  nestsDeeperThan,
  type WireValue,
} from '../../contract/index.js';
import { didYouMean } from '../../internal/near-miss.js';
import type { ArgumentPlan } from '../../jobs/arguments/argument-plan.js';
import { bigintCodec, bufferCodec, type Codec, dateCodec } from '../../jobs/arguments/built-in-codecs.js';
import { CodecFailure } from '../../jobs/arguments/custom-codecs.js';
import { SCALARS, TAG } from '../../jobs/arguments/tagged-codec.js';
import { InvalidValue, isWireObject } from '../../jobs/arguments/wire-value.js';
import type { JobDefinition, PushableJob } from '../../jobs/index.js';

/** An integer that may be too large for a number. It also matches inside a string, so it only decides whether to search. */
const LONG_INTEGER = /(?<![\d."])\d{16,}(?![\d.eE])/;
const TIME_WITH_ZONE =
  /^(\d{4}-\d\d-\d\d)[T ](\d\d:\d\d:\d\d(?:\.\d+)?) ?(?:Z|([+-])([01]\d|2[0-3])(?::?([0-5]\d))?)$/;

/** The error of `JSON.parse()` is not passed on, because it quotes the text. */
export function parseColumn(column: string, text: string): WireValue {
  if (nestsDeeperThan(text, MAX_BODY_LEVELS))
    throw new InvalidQueueArgumentException(`${column} is nested too deeply. Pass ids instead of objects.`);
  try {
    return JSON.parse(text.replace(/^\uFEFF/, '')) as WireValue;
  } catch {
    throw new InvalidQueueArgumentException(
      `${column} is not valid JSON. Build it with a JSON function of your database or language.`,
    );
  }
}

/**
 * Returns the job as the application would have constructed it.
 *
 * @throws JobReconstructionException if a deploy could make the arguments fit
 * @throws InvalidQueueArgumentException if they are wrong in any case
 */
export function jobOfArgs(definition: JobDefinition, text: string | null): PushableJob {
  const given = text === null ? undefined : parseColumn('args', text);
  if (text !== null && LONG_INTEGER.test(text)) assertExactNumbers(definition, given);
  const values =
    definition.origin === 'defineJob'
      ? definition.args.map((plan) => dataOf(plan, given))
      : argumentsOf(definition, given ?? {});
  return new definition.target(...values);
}

function dataOf(plan: ArgumentPlan, given: WireValue | undefined): unknown {
  try {
    return decode(plan, 'args', given);
  } catch (error) {
    if (isWireObject(given) || !(error instanceof JobReconstructionException)) throw error;
    throw new InvalidQueueArgumentException(error.message);
  }
}

function argumentsOf({ args: plans }: JobDefinition, given: WireValue): unknown[] {
  if (!isWireObject(given)) {
    throw new InvalidQueueArgumentException(
      'args must be a JSON object with a field for each constructor parameter. Check that it is not encoded twice.',
    );
  }
  const names = plans.map(({ property }) => property);
  const extra = Object.keys(given).find((name) => !names.includes(name));
  if (extra !== undefined) {
    // Any other key is more likely to be data than a misspelled parameter.
    const field = /^[A-Za-z_$][\w$]{0,39}$/.test(extra) ? `the field "${extra}"` : 'a field';
    throw new JobReconstructionException(
      'extra-argument',
      `args has ${field}, which the constructor lacks.${didYouMean(extra, names)} Its parameters are: ${names.join(', ') || 'none'}.`,
    );
  }
  return plans.map((plan) => {
    const field = `args.${plan.property}`;
    if (Object.hasOwn(given, plan.property)) return decode(plan, field, given[plan.property]);
    if (plan.optional) return undefined;
    throw new JobReconstructionException(
      'missing-argument',
      `${field} is missing. Add it, or give the parameter a default value or @Optional().`,
    );
  });
}

/** A pushed job holds the input of its schema, and only its handler gets the output. */
function decode({ codec, sensitive }: ArgumentPlan, field: string, given: WireValue | undefined): unknown {
  const input = codec.schema?.input ?? codec;
  const value = (): unknown =>
    given === undefined ? undefined : input.decode(storedFormOf(input, given), []);
  try {
    // The schema gets its own copy, which it may change. The job's `group` and `uniqueKey()` then see only valid data.
    codec.schema?.parse(value());
    return value();
  } catch (error) {
    if (!(error instanceof InvalidValue)) throw error;
    const problem = sensitive && !(error instanceof CodecFailure) ? 'invalid' : error.problem;
    throw new JobReconstructionException(
      error.reason,
      `${field}${error.path} is ${problem}. docs/guides/inbox.md shows how to write each type.`,
    );
  }
}

/** Accepts what databases and other languages write: a time with an offset, a bigint as a number, and base64 in lines. */
function storedFormOf(codec: Codec, value: WireValue): WireValue {
  if (codec === dateCodec && typeof value === 'string') return inUtc(value);
  if (codec === bigintCodec && Number.isSafeInteger(value)) return String(value);
  if (codec === bufferCodec && typeof value === 'string') return value.replaceAll(/[\r\n]/g, '');
  return codec.classes === undefined ? value : withStoredTags(value);
}

/** `isData` is set for the content of `$object` and `$instance`, whose own keys are not tags. */
function withStoredTags(value: WireValue, isData = false): WireValue {
  if (Array.isArray(value)) return value.map((element: WireValue) => withStoredTags(element));
  if (!isWireObject(value)) return value;
  const entries = Object.entries(value);
  const convert = (key: string, content: WireValue): WireValue => {
    if (isData || entries.length > 1 || !TAG.test(key)) return withStoredTags(content);
    const scalar = SCALARS.find(({ tag }) => tag === key);
    return scalar === undefined ? withStoredTags(content, true) : storedFormOf(scalar.codec, content);
  };
  return Object.fromEntries(entries.map(([key, content]) => [key, convert(key, content)]));
}

function inUtc(text: string): string {
  const [, day, time, sign = '+', hours = 0, minutes = 0] = TIME_WITH_ZONE.exec(text) ?? [];
  if (day === undefined) throw new InvalidValue('not an ISO 8601 time with Z or an offset');
  const local = dateCodec.decode(`${day}T${time}Z`, []) as Date;
  const offsetMs = (Number(hours) * 60 + Number(minutes)) * (sign === '+' ? 60_000 : -60_000);
  return new Date(local.getTime() - offsetMs).toISOString();
}

/** `JSON.parse()` rounds a 64-bit id silently, and the job would then act on another record. */
function assertExactNumbers({ args }: JobDefinition, given: WireValue | undefined): void {
  if (!hasUnsafeInteger(given)) return;
  const plan = args.find(({ property }) => isWireObject(given) && hasUnsafeInteger(given[property]));
  throw new InvalidQueueArgumentException(
    `args${plan ? `.${plan.property}` : ''} has an integer beyond 2^53, which JavaScript would round. Write it as a string.`,
  );
}

function hasUnsafeInteger(value: unknown): boolean {
  if (typeof value === 'object' && value !== null) return Object.values(value).some(hasUnsafeInteger);
  return Number.isInteger(value) && !Number.isSafeInteger(value);
}
