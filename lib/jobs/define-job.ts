import * as v from 'valibot';
import { type GroupName, JobDeclarationException } from '../contract/index.js';
import { type EntriesOf, must, parseOptions } from '../internal/options.js';
import { type DeclarationMismatch, markParameter } from './arguments/arg.decorator.js';
import { planArgument } from './arguments/argument-plan.js';
import { isSchema, schemaCodec, type StandardSchema } from './arguments/custom-codecs.js';
import { assertDeclared } from './arguments/declared-fields.js';
import { taggedCodec } from './arguments/tagged-codec.js';
import { jobOptions } from './bullmq-advice.js';
import { constructorShape } from './constructor/constructor-shape.js';
import {
  type AnyJobClass,
  type DefinedJob,
  defineSubclasses,
  type JobDefinition,
  storeDefinition,
} from './job-definition.js';
import {
  type Backoff,
  INJECT,
  ISOLATED,
  type JobOptions,
  SHARED_JOB_OPTIONS,
  STEPS,
  STORED_NAME,
} from './job-options.js';
import { ownMethodsOf } from './job.decorator.js';
import { rememberSettings } from './parent-options.js';

/** The fields whose values can have fields. */
type NestedIn<Data> = {
  [Key in keyof Data & string]: NonNullable<Data[Key]> extends string | number | boolean | bigint
    ? never
    : Key;
}[keyof Data & string];

type FieldOf<Data> = unknown extends Data
  ? string
  : Data extends readonly unknown[]
    ? never
    : Data extends object
      ? (keyof Data & string) | `${NestedIn<Data>}.${string}`
      : never;

/**
 * The options of `defineJob()`. `Input` differs from `Data` only if a schema changes the data.
 *
 * @publicApi
 */
export interface DefineJobOptions<Data = unknown, Input = Data> extends Omit<
  JobOptions,
  'name' | 'args' | 'backoff' | 'group'
> {
  /** The delay between attempts, in seconds. Defaults to 0. */
  readonly backoff?: Backoff<DefinedJob<Data>>;
  /** Returns the group of a job when it is pushed, such as its tenant, or null or undefined for none. */
  readonly group?: (job: DefinedJob<Input>) => GroupName | undefined;
  /**
   * The fields of `data` that logs, events and the dashboard show as `[redacted]` and that `encryption` encrypts, or true for all
   * of it. Write a nested field as `card.number`.
   */
  readonly sensitive?: boolean | readonly FieldOf<Input>[];
}

/** The class that `defineJob()` returns. */
export type DefinedJobClass<Data = void, Result = unknown, Input = Data> = new (
  data: Input,
) => DefinedJob<Data, Result>;

type InputOf<Schema extends StandardSchema> = NonNullable<Schema['~standard']['types']>['input'];
type OutputOf<Schema extends StandardSchema> = NonNullable<Schema['~standard']['types']>['output'];

/** `data` has one type, but holds the input in a producer and the output in a handler, which may push the job again. */
type SchemaCheck<Schema extends StandardSchema> = [OutputOf<Schema>] extends [InputOf<Schema>]
  ? unknown
  : DeclarationMismatch<'the schema must accept its own output'>;

const FIELDS = v.union([v.boolean(), v.array(v.string())]);

const OPTIONS = jobOptions({
  ...SHARED_JOB_OPTIONS,
  inject: INJECT,
  steps: STEPS,
  isolated: ISOLATED,
  schema: v.optional(
    must('a Standard Schema, such as one of Zod or Valibot', v.custom<StandardSchema>(isSchema)),
  ),
  sensitive: v.optional(must('true, false or an array of field names', FIELDS), false),
} satisfies EntriesOf<DefineJobOptions & { schema: unknown }>);

const DATA_CODEC = taggedCodec([]);

/**
 * Creates a job class whose data is checked by a Standard Schema, at the push and again in the worker. To name the type
 * of the result too, write `defineJob<typeof schema, Result>(name, { schema })`.
 *
 * @throws JobDeclarationException if the name or an option is invalid
 * @publicApi
 */
export function defineJob<Schema extends StandardSchema, Result = unknown>(
  name: string,
  options: DefineJobOptions<OutputOf<Schema>, InputOf<Schema>> & {
    readonly schema: Schema;
  } & SchemaCheck<Schema>,
): DefinedJobClass<OutputOf<Schema>, Result, InputOf<Schema>>;
/**
 * Creates a job class with one argument, `data`, which can hold JSON data, dates, bigints and buffers. Use the class
 * as it is, or extend it: `class SendWelcome extends defineJob<{ email: string }>('welcome') {}`. A provider's method
 * with `@JobHandler()` runs the job.
 *
 * @throws JobDeclarationException if the name or an option is invalid
 * @publicApi
 */
export function defineJob<Data = void, Result = unknown>(
  name: string,
  options?: DefineJobOptions<Data> & { readonly schema?: StandardSchema<unknown, NoInfer<Data>> },
): DefinedJobClass<Data, Result>;
export function defineJob(name: string, options: object = {}): DefinedJobClass<unknown> {
  parseOptions('defineJob(): the name', STORED_NAME, name, JobDeclarationException);
  const settings = parseOptions(`defineJob("${name}")`, OPTIONS, options, JobDeclarationException);
  const { schema, sensitive } = settings;
  if (schema === undefined && 'schema' in options) {
    throw new JobDeclarationException(
      `defineJob("${name}"): schema is undefined, probably because of a circular import. Move it to a separate file.`,
    );
  }
  if (Array.isArray(sensitive)) assertDeclared(name, sensitive, schema);
  const marks = {
    codec: schema === undefined ? DATA_CODEC : schemaCodec(schema, DATA_CODEC, true),
    sensitive: sensitive === true,
    sensitiveFields: Array.isArray(sensitive) && sensitive.length > 0 ? sensitive : undefined,
  };
  const plan = planArgument({
    ...marks,
    job: name,
    property: 'data',
    parameter: 'data',
    optional: true,
    warning: null,
    advice:
      'Pass JSON data, dates, bigints and buffers. Copy an instance of a class with { ...value }, or pass its id.',
    changeAdvice: 'give defineJob() a schema that accepts both forms',
  });
  const define = (target: AnyJobClass): JobDefinition =>
    storeDefinition(settings, {
      target,
      name,
      origin: 'defineJob',
      args: [plan],
      ...ownMethodsOf(target, settings.inject),
    });

  const base = class {
    constructor(readonly data: unknown) {}
  };
  Object.defineProperty(base, 'name', { value: name });
  // A class further down can become a job of its own with `@Job()`, and must keep the format and the secrets.
  markParameter(base, 0, marks);
  rememberSettings(base, settings);
  define(base);
  defineSubclasses(base, (subclass) => {
    assertTakesData(subclass);
    return define(subclass);
  });
  return base;
}

/** A worker calls the constructor with the stored data. */
function assertTakesData(target: AnyJobClass): void {
  const shape = constructorShape(target);
  if (shape === null || (shape.length === 1 && shape[0]?.property === 'data')) return;
  throw new JobDeclarationException(
    `Job class ${target.name} extends defineJob(), so its constructor must take only the data and leave it unchanged. ` +
      'Remove the constructor and any field named data. To build the data from other values, add a static method.',
  );
}
