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
import { CodecFailure } from '../../jobs/arguments/custom-codecs.js';
import { InvalidValue, isWireObject } from '../../jobs/arguments/wire-value.js';
import type { JobDefinition, PushableJob } from '../../jobs/index.js';
import { FIELD_NAME, storedFormOf, withExactNumbers } from './row-values.js';

/** An integer that may be too large for a number. Without one, a value such as 1e21 is meant as it is. */
const LONG_INTEGER = /(?<![\d."])\d{16,}(?![\d.eE])/;

/** The start and the end of a JSON object or array. A text such as "[urgent] Call Ada" or "{name}" matches neither. */
const JSON_START = /^\s*(?:\{\s*["}]|\[\s*(?:["{[\]\d-]|true|false|null))/;
const JSON_END = /[}\]]$/;

type Reviver = (key: string, value: unknown, context?: { readonly source?: string }) => unknown;

/** The error of `JSON.parse()` is not passed on, because it quotes the text. */
export function parseColumn(column: string, text: string, reviver?: Reviver): WireValue {
  if (nestsDeeperThan(text, MAX_BODY_LEVELS))
    throw new InvalidQueueArgumentException(`${column} is nested too deeply. Pass ids instead of objects.`);
  try {
    return JSON.parse(text.replace(/^\uFEFF/, ''), reviver) as WireValue;
  } catch {
    throw new InvalidQueueArgumentException(
      `${column} is not valid JSON. Build it with a JSON function of your database or language.`,
    );
  }
}

/** An integer that a number would round becomes a string. */
export function parseExactly(column: string, text: string): WireValue {
  const exact: Reviver = (_, value, context) =>
    Number.isInteger(value) && !Number.isSafeInteger(value) ? context?.source : value;
  return parseColumn(column, text, LONG_INTEGER.test(text) ? exact : undefined);
}

/**
 * Returns the job as the application would have constructed it.
 *
 * @throws JobReconstructionException if a deploy could make the arguments fit
 * @throws InvalidQueueArgumentException if they are wrong in any case
 */
export function jobOfArgs(definition: JobDefinition, text: string | null): PushableJob {
  const given = text === null ? undefined : parseColumn('args', text);
  const mayBeRounded = text !== null && LONG_INTEGER.test(text);
  const { origin, args: plans, target } = definition;
  if (origin !== 'defineJob') return new target(...argumentsOf(plans, given ?? {}, mayBeRounded));
  try {
    return new target(...plans.map((plan) => decode(plan, 'args', given, mayBeRounded)));
  } catch (error) {
    if (isWireObject(given) || !(error instanceof JobReconstructionException)) throw error;
    const hint = holdsJson(given) ? ' Check that args is not encoded twice.' : '';
    throw new InvalidQueueArgumentException(error.message + hint);
  }
}

/** Whether a job that accepts any data has got a string that holds JSON. A schema that accepts it shows that it is intended. */
export function mayBeEncodedTwice({ origin, args: [plan] }: JobDefinition, job: PushableJob): boolean {
  return origin === 'defineJob' && plan?.codec.schema === undefined && holdsJson(Reflect.get(job, 'data'));
}

/** The string is not parsed, because its content may be too large for the heap. It may have been encoded more often still. */
function holdsJson(value: unknown): boolean {
  if (typeof value !== 'string') return false;
  return /^"[\\"]*[{[]/.test(value) || (JSON_START.test(value) && JSON_END.test(value.trimEnd().slice(-1)));
}

function argumentsOf(plans: readonly ArgumentPlan[], given: WireValue, mayBeRounded: boolean): unknown[] {
  if (!isWireObject(given)) {
    throw new InvalidQueueArgumentException(
      'args must be a JSON object with a field for each constructor parameter. Check that it is not encoded twice.',
    );
  }
  const names = plans.map(({ property }) => property);
  const extra = Object.keys(given).find((name) => !names.includes(name));
  if (extra !== undefined) {
    const field = FIELD_NAME.test(extra) ? `the field "${extra}"` : 'a field';
    throw new JobReconstructionException(
      'extra-argument',
      `args has ${field}, which the constructor lacks.${didYouMean(extra, names)} Its parameters are: ${names.join(', ') || 'none'}.`,
    );
  }
  return plans.map((plan) => {
    const field = `args.${plan.property}`;
    if (Object.hasOwn(given, plan.property)) return decode(plan, field, given[plan.property], mayBeRounded);
    if (plan.optional) return undefined;
    throw new JobReconstructionException(
      'missing-argument',
      `${field} is missing. Add it, or give the parameter a default value or @Optional().`,
    );
  });
}

/** A pushed job holds the input of its schema, and only its handler gets the output. */
function decode(
  plan: ArgumentPlan,
  field: string,
  given: WireValue | undefined,
  mayBeRounded: boolean,
): unknown {
  const { codec, sensitive } = plan;
  try {
    const stored =
      given === undefined ? given : storedFormOf(plan, mayBeRounded ? withExactNumbers(plan, given) : given);
    const copy = (): unknown =>
      stored === undefined ? stored : (codec.schema?.input ?? codec).decode(stored, []);
    // The schema may change its copy. It comes first, so that the job's `group` and `uniqueKey()` see only valid data.
    codec.schema?.check(copy());
    return copy();
  } catch (error) {
    if (!(error instanceof InvalidValue)) throw error;
    const problem = sensitive && !(error instanceof CodecFailure) ? 'invalid' : error.problem;
    throw new JobReconstructionException(
      error.reason,
      `${field}${error.path} is ${problem}. docs/guides/inbox.md shows how to write each type, and where a date needs the tag $date.`,
    );
  }
}
