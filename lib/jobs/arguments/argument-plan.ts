import {
  JobReconstructionException,
  UnserializableJobException,
  type WireValue,
} from '../../contract/index.js';
import { type Codec, plainCodec } from './built-in-codecs.js';
import { CodecFailure } from './custom-codecs.js';
import { containsSecretInstance } from './sensitive-marks.js';
import { markedFields } from './marked-values.js';
import { assertNoPlaceholder } from './placeholders.js';
import { BudgetExceeded, type SizeBudget } from './size-budget.js';
import { suggestArg } from './tagged-codec.js';
import { InvalidValue } from './wire-value.js';

/** How one argument is serialized. It is computed once, when its class is decorated. */
export interface ArgumentPlan {
  /** The property that holds the value, and its stored name. Minifiers rename parameters, but not properties. */
  readonly property: string;
  /** Its entry in `undefinedArgs`: the property, or `payload.property` for an argument of an event's constructor. */
  readonly parameter: string;
  readonly codec: Codec;
  /** The type that the compiler emitted for a constructor's parameter. */
  readonly type?: unknown;
  readonly sensitive: boolean;
  /** The fields of the value that are sensitive, if only some are. */
  readonly sensitiveFields?: readonly string[] | undefined;
  /** The parameter has a default, a `??` fallback or `@Optional()`, so a stored job may lack it. */
  readonly optional: boolean;
  /** A warning to log at boot. */
  readonly warning: string | null;
  /** For an event instance, the plans of its constructor's arguments. */
  readonly parts?: readonly ArgumentPlan[] | undefined;
  /** Throws `UnserializableJobException` or `BudgetExceeded`. */
  encode(value: unknown, budget: SizeBudget, undefinedArgs: string[]): WireValue | undefined;
  /** Throws `JobReconstructionException`. */
  decode(value: WireValue | undefined, undefinedArgs: readonly string[]): unknown;
}

/** A job class or an event class, whose instances are stored as their constructor's arguments. */
export interface SerializableClass<Instance = object> {
  readonly name: string;
  // oxlint-disable-next-line typescript/no-explicit-any -- the plans check the arguments
  readonly target: new (...args: any[]) => Instance;
  readonly args: readonly ArgumentPlan[];
  readonly privateGetters?: readonly string[];
}

interface ArgumentSettings extends Omit<ArgumentPlan, 'encode' | 'decode'> {
  /** The job's name, for error messages. */
  readonly job: string;
  /** Replaces the advice to use `@Arg()`, for a parameter on which it cannot be used. */
  readonly advice?: string;
  /** Completes the sentence "If its type changed, …", for such a parameter. */
  readonly changeAdvice?: string;
  /** Replaces the advice to add `@Sensitive()`, for such a parameter. */
  readonly markAdvice?: string;
  /** It is an argument of an event that is sensitive as a whole. */
  readonly isInSecret?: boolean | undefined;
}

const ARG_ADVICE =
  'Pass plain data, such as an id, or declare the parameter with @Arg(Object) for nested dates, @Arg(ItsClass) for ' +
  'a DTO, or @Arg(codec) for anything else.';

/** Wraps a codec so that it throws public exceptions. They name the position of a problem, never a key or a value. */
export function planArgument(settings: ArgumentSettings): ArgumentPlan {
  const { codec, sensitive, sensitiveFields } = settings;
  // Only an application's codec accepts instances of classes that the declaration does not name.
  const mayRevealSecret = codec.isCustom && codec.schema === undefined && !sensitive && !settings.isInSecret;
  return {
    ...settings,
    encode(value, budget, undefinedArgs) {
      try {
        if (value === undefined) {
          codec.whenMissing?.();
          return undefined;
        }
        const encoded = codec.encode(value, budget, undefinedArgs);
        if (mayRevealSecret && !budget.onlyMeasures && containsSecretInstance(value)) {
          throw new CodecFailure('not marked, so its codec could store a secret unencrypted', '');
        }
        if (sensitive) assertNoPlaceholder(typeof value === 'string' ? [value, encoded] : encoded);
        else if (sensitiveFields)
          assertNoPlaceholder(markedFields(encoded, sensitiveFields).map((field) => field.value));
        return encoded;
      } catch (error) {
        throw error instanceof BudgetExceeded ? error : pushError(settings, error, value);
      }
    },
    decode(value, undefinedArgs) {
      try {
        return value === undefined ? codec.whenMissing?.() : codec.decode(value, undefinedArgs);
      } catch (error) {
        throw rebuildError(settings, error);
      }
    },
  };
}

function pushError(settings: ArgumentSettings, error: unknown, value: unknown): Error {
  const { job, property, sensitive, codec, advice } = settings;
  const start = `Job ${job}: argument "${property}" is not serializable`;
  // The plan of one of an event's arguments has already described the problem.
  const isDescribed = error instanceof UnserializableJobException;
  const revealsNothing = (isDescribed ? error.cause : error) instanceof CodecFailure;
  if (sensitive && !revealsNothing) {
    const hidden =
      'The details are hidden because it is sensitive. Check that the value has the declared type.';
    return new UnserializableJobException(`${start}. ${hidden} ${advice ?? ARG_ADVICE}`);
  }
  if (isDescribed) return error;
  // Any other error comes from a proxy or a getter, and its message may contain data.
  const invalid =
    error instanceof InvalidValue ? error : new InvalidValue('an object that throws when it is read');
  const listed = codec === plainCodec ? [] : codec.classes;
  const line =
    listed === undefined || advice !== undefined || revealsNothing ? null : suggestArg(value, listed);
  const fix =
    line === null
      ? (invalid.advice ?? advice ?? ARG_ADVICE)
      : `Declare the constructor parameter as "${line} readonly ${property}", or pass plain data, such as an id.`;
  return new UnserializableJobException(
    `${start}: ${property}${invalid.path} is ${invalid.problem}. ${[fix, markAdviceFor(settings, value)].join(' ').trim()}`,
    revealsNothing ? { cause: error } : undefined,
  );
}

/** A plain copy of an instance, which other advice may lead to, has lost the marks of its class. */
function markAdviceFor({ sensitive, markAdvice }: ArgumentSettings, value: unknown): string {
  if (sensitive || !containsSecretInstance(value)) return '';
  const fix =
    markAdvice ?? 'mark the argument too, with @Sensitive() or with the option "sensitive" of defineJob()';
  return `The value is or contains an instance of a class with a sensitive parameter, so ${fix}.`;
}

function rebuildError({ job, property, sensitive, changeAdvice }: ArgumentSettings, error: unknown): unknown {
  const isInvalid = error instanceof InvalidValue;
  if (!isInvalid && !(sensitive && error instanceof JobReconstructionException)) return error;
  const details =
    isInvalid && (!sensitive || error instanceof CodecFailure)
      ? `: ${property}${error.path} is ${error.problem}.`
      : '. The details are hidden because it is sensitive.';
  return new JobReconstructionException(
    error.reason,
    `Job ${job}: the stored argument "${property}" does not match the deployed code${details} If its type changed, ` +
      `${changeAdvice ?? 'use @Arg(codec) to give the parameter a codec that reads both forms'}.`,
  );
}
