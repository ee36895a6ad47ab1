import 'reflect-metadata';
import { JobDeclarationException } from '../contract/index.js';
import { type EntriesOf, parseOptions, strictOptions } from '../internal/options.js';
import type { DeclarationMismatch } from './arguments/arg.decorator.js';
import { planConstructor } from './arguments/plan-constructor.js';
import { isUnstableName } from './class-names.js';
import {
  type AnyJobClass,
  isJobClass,
  type JobDefinition,
  type JobInstance,
  type OnJobFailedOptions,
  storeDefinition,
} from './job-definition.js';
import type { JobDelivery } from './job-delivery.js';
import { INJECT, JOB_OPTIONS, type JobOptions } from './job-options.js';
import { assertRepeatsOptions, rememberSettings } from './parent-options.js';
import {
  type CheckedDecorator,
  type JobClasses,
  type JobOf,
  markProviderMethod,
  titleOf,
} from './provider-marks.js';

const ON_FAILED = 'kinetis-queue:on-job-failed';
const ON_FAILED_OPTIONS = strictOptions({ inject: INJECT } satisfies EntriesOf<OnJobFailedOptions>);

/**
 * Makes a class a job. Its instances can be pushed, and a worker runs them if `provideJobs()` registers the class. A class
 * without `handle()` is run and registered by a provider's method with `@JobHandler()`.
 *
 * Each constructor argument is read from the property that it is assigned to, and stored under that property's name. It
 * must be JSON data, a Date, a bigint, a Buffer or undefined, unless the parameter has `@Arg()`.
 *
 * A subclass inherits no option. Its `@Job()` must repeat each option of its parent, or reset it with `undefined`.
 *
 * @throws JobDeclarationException if the class or an option is invalid
 * @publicApi
 */
export function Job<const O extends JobOptions = JobOptions>(options?: O) {
  return <C extends AnyJobClass>(target: C & JobCheck<C, O>): void => declareJob(target, options ?? {});
}

function declareJob(target: AnyJobClass, options: JobOptions): void {
  const title = `Job class ${target.name}`;
  if (isJobClass(target))
    throw new JobDeclarationException(
      `${title} has @Job() twice, or has @Job() and extends defineJob(). Remove one.`,
    );
  const settings = parseOptions(`@Job() of ${target.name}`, JOB_OPTIONS, options, JobDeclarationException);
  const name = settings.name ?? target.name;
  if (name === '') {
    throw new JobDeclarationException("A job class has no name. Name the class, or use @Job({ name: '…' }).");
  }
  assertRepeatsOptions(target, options);
  storeDefinition(settings, {
    target,
    name,
    hasUnstableName: settings.name === undefined && isUnstableName(name),
    args: planConstructor(target, settings.args ?? null, { title, isJob: true, job: name, prefix: '' }),
    ...ownMethodsOf(target, options.inject),
  });
  rememberSettings(target, settings);
}

/** Reads which of `handle()` and `failed()` a job class has. */
export function ownMethodsOf(
  target: AnyJobClass,
  inject: readonly unknown[] | undefined,
): Pick<JobDefinition, 'hasHandle' | 'inject' | 'failedMethod'> {
  const prototype = target.prototype as object;
  return {
    hasHandle: typeof Reflect.get(prototype, 'handle') === 'function',
    inject: inject ?? null,
    failedMethod: (Reflect.getMetadata(ON_FAILED, prototype) as OnJobFailedOptions | undefined) ?? null,
  };
}

/**
 * Marks the `handle()` method of a job. The decorator makes the compiler emit the types of the method's parameters,
 * which are needed to inject them.
 *
 * @throws JobDeclarationException on any other method
 * @publicApi
 */
export function Handle() {
  return (prototype: object, method: 'handle', _descriptor: PropertyDescriptor): void => {
    assertInstanceMethod('@Handle()', 'handle', prototype, method);
  };
}

/**
 * Marks a provider's method `(job, error, delivery)`. A worker calls it at most once, after the backend has recorded that a
 * job of this class, or of a class in this list, failed permanently. It does not register the class.
 *
 * @throws JobDeclarationException if a class is not a job, or the method is static
 * @publicApi
 */
export function OnJobFailed<C extends JobClasses>(
  jobClass: C,
  // oxlint-disable-next-line typescript/no-explicit-any -- the method may declare the error as Error or as unknown
): CheckedDecorator<[job: JobOf<C>, error: any, delivery: JobDelivery], unknown>;
/**
 * Marks the `failed(error, ...providers)` method of a job. A worker calls it at most once, after the backend has recorded
 * that the job failed permanently. Providers are injected as for `handle()`, and an error that it throws is only logged.
 * It is not called for a job that cannot be rebuilt, or on the `sync` backend.
 *
 * @throws JobDeclarationException on any other method
 * @publicApi
 */
export function OnJobFailed(
  options?: OnJobFailedOptions,
): (prototype: object, method: 'failed', descriptor: PropertyDescriptor) => void;
export function OnJobFailed(given: JobClasses | OnJobFailedOptions = {}) {
  return (prototype: object, key: string | symbol): void => {
    if (typeof given === 'function' || Array.isArray(given)) {
      const subject = `@OnJobFailed() on ${titleOf(prototype, key)}`;
      markProviderMethod(subject, prototype, given as JobClasses, { key, role: 'failed' });
      return;
    }
    assertInstanceMethod('@OnJobFailed()', 'failed', prototype, key);
    parseOptions(
      `@OnJobFailed() on ${titleOf(prototype, key)}`,
      ON_FAILED_OPTIONS,
      given,
      JobDeclarationException,
    );
    Reflect.defineMetadata(ON_FAILED, given, prototype);
  };
}

function assertInstanceMethod(
  decorator: string,
  expected: string,
  prototype: object,
  method: PropertyKey,
): void {
  const isStatic = typeof prototype === 'function';
  if (method === expected && !isStatic) return;
  throw new JobDeclarationException(
    `Class ${isStatic ? prototype.name : prototype.constructor.name}: ${decorator} must be on the instance method ` +
      `${expected}(), but is on ${isStatic ? 'static ' : ''}${String(method)}(). Change the method, or remove ${decorator}. ` +
      `In a provider, use ${expected === 'handle' ? '@JobHandler' : '@OnJobFailed'}(TheJob).`,
  );
}

/** `unknown` if the options match the class, and otherwise a `DeclarationMismatch`. */
type JobCheck<C extends AnyJobClass, O> = KnownOptions<O, JobOptions, '@Job()'> &
  BackoffCheck<C, O> &
  GroupCheck<C, O> &
  InjectCheck<C, O>;

export type KnownOptions<O, Options, Decorator extends string> = [Exclude<keyof O, keyof Options>] extends [
  never,
]
  ? unknown
  : DeclarationMismatch<`${Decorator} has no option ${Exclude<keyof O, keyof Options> & string}`>;

/** The third parameter of a backoff function is the job. */
type BackoffCheck<C extends AnyJobClass, O> = O extends {
  readonly backoff: (attempt: number, error: unknown, job: infer J) => unknown;
}
  ? InstanceType<C> extends J
    ? unknown
    : DeclarationMismatch<'the job that the backoff expects is another class'>
  : unknown;

type GroupCheck<C extends AnyJobClass, O> = O extends { readonly group: (job: infer J) => unknown }
  ? InstanceType<C> extends J
    ? unknown
    : DeclarationMismatch<'the job that the group function expects is another class'>
  : unknown;

type InjectCheck<C extends AnyJobClass, O> = O extends {
  readonly inject: infer Tokens extends readonly unknown[];
}
  ? number extends Tokens['length']
    ? unknown
    : Tokens['length'] extends HandlerParameters<C>['length']
      ? TokensFit<Tokens, HandlerParameters<C>>
      : DeclarationMismatch<'inject needs one token for each parameter of handle()'>
  : unknown;

type HandlerParameters<C extends AnyJobClass> =
  InstanceType<C> extends JobInstance ? Parameters<InstanceType<C>['handle']> : never;

type TokensFit<Tokens extends readonly unknown[], P extends readonly unknown[]> = {
  [I in keyof Tokens]: I extends keyof P ? TokenFits<Tokens[I], P[I]> : true;
}[number] extends true
  ? unknown
  : DeclarationMismatch<'inject names a class that its parameter of handle() does not accept'>;

/** Only a class token has a known type. Any other token may provide anything. */
type TokenFits<Token, P> = Token extends abstract new (...args: never[]) => infer Provided
  ? Provided extends P
    ? true
    : false
  : true;
