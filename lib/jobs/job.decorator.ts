import 'reflect-metadata';
import { JobDeclarationException } from '../contract/index.js';
import { jobSubject } from './arguments/argument-plan.js';
import { planArguments } from './arguments/plan-constructor.js';
import {
  isJobClass,
  type JobClass,
  type JobDefinition,
  type JobInstance,
  keepJobDefinition,
} from './job-definition.js';
import { checkJobOptions, declaredOptions, type JobOptions } from './job-options.js';

/** What the compiler shows where `@Job()` or `@Arg()` does not fit what it decorates. */
export interface DeclarationMismatch<Problem extends string> {
  readonly 'does not fit': Problem;
}

/** `unknown` when the options fit the class, else a type that no class has. */
export type JobCheck<C extends JobClass, O> = UnknownOptionCheck<O> & BackoffCheck<C, O> & InjectCheck<C, O>;

type UnknownOptionCheck<O> = [Exclude<keyof O, keyof JobOptions>] extends [never]
  ? unknown
  : DeclarationMismatch<`@Job() has no option ${Exclude<keyof O, keyof JobOptions> & string}`>;

/** The third parameter of a backoff function is the job. */
type BackoffCheck<C extends JobClass, O> = O extends {
  readonly backoff: (attempt: number, error: unknown, job: infer J) => number;
}
  ? InstanceType<C> extends J
    ? unknown
    : DeclarationMismatch<'the job that the backoff expects is another class'>
  : unknown;

type InjectCheck<C extends JobClass, O> = O extends {
  readonly inject: infer Tokens extends readonly unknown[];
}
  ? number extends Tokens['length']
    ? unknown
    : Tokens['length'] extends HandlerParameters<C>['length']
      ? TokensFit<Tokens, HandlerParameters<C>>
      : DeclarationMismatch<'inject needs one token for each parameter of handle()'>
  : unknown;

type HandlerParameters<C extends JobClass> =
  InstanceType<C> extends JobInstance ? Parameters<InstanceType<C>['handle']> : never;

type TokensFit<Tokens extends readonly unknown[], P extends readonly unknown[]> = {
  [I in keyof Tokens]: I extends keyof P ? TokenFits<Tokens[I], P[I]> : true;
}[number] extends true
  ? unknown
  : DeclarationMismatch<'inject names a class that its parameter of handle() does not accept'>;

/** Only a class says what it provides; any other token may provide anything. */
type TokenFits<Token, P> = Token extends abstract new (...args: never[]) => infer Provided
  ? Provided extends P
    ? true
    : false
  : true;

/**
 * Makes a class a job: its instances can be pushed, and a worker of an application that lists it runs them.
 *
 * The constructor's arguments travel: each is read back from the property that the constructor assigns it to, under that
 * property's name, and must be a value that JSON carries, a Date, an enum's member, or have `@Arg()`.
 *
 * @throws JobDeclarationException where the class or an option cannot work
 * @publicApi
 */
export function Job<const O extends JobOptions = JobOptions>(options?: O) {
  return <C extends JobClass>(target: C & JobCheck<C, O>): void => {
    declareJob(target, options ?? {});
  };
}

function declareJob(target: JobClass, options: JobOptions): void {
  if (isJobClass(target)) {
    throw new JobDeclarationException(`Job class ${target.name} is decorated with @Job() twice. Keep one.`);
  }
  checkJobOptions(target, options);
  const name = options.name ?? target.name;
  if (name === '') {
    throw new JobDeclarationException(
      "A job class has no name. Name the class, or give @Job({ name: '…' }).",
    );
  }
  if (typeof Reflect.get(target.prototype as object, 'handle') !== 'function') {
    throw new JobDeclarationException(
      `Job class ${target.name} has no method handle(), which a worker calls. Add one, with @Handle() on it.`,
    );
  }
  keepJobDefinition(target, define(target, name, options));
}

function define(target: JobClass, name: string, options: JobOptions): JobDefinition {
  return Object.freeze({
    target,
    ...declaredOptions(name, options),
    explicitName: options.name !== undefined,
    args: planArguments(target, options.args ?? null, jobSubject(target, name)),
    inject: options.inject ?? null,
    onFailed: onJobFailedOptions(target.prototype as object),
  });
}

/**
 * Marks the method `handle` of a job class. A decorator on the method is what makes TypeScript emit the types of its
 * parameters, by which they are injected.
 *
 * @throws JobDeclarationException on any other method
 * @publicApi
 */
export function Handle() {
  return (prototype: object, method: 'handle', _descriptor: PropertyDescriptor): void => {
    const isStatic = typeof prototype === 'function';
    if (String(method) === 'handle' && !isStatic) return;
    const owner = isStatic ? prototype.name : prototype.constructor.name;
    throw new JobDeclarationException(
      `Class ${owner}: @Handle() is on ${isStatic ? 'the static ' : ''}${String(method)}(). A worker calls the method ` +
        'named handle of an instance. Name it so, or take @Handle() away.',
    );
  };
}

/** How the method `failed` of a job gets what it needs. */
export interface OnJobFailedOptions {
  /** Tokens for its parameters after the error, in order, for toolchains that emit no types. */
  readonly inject?: readonly unknown[];
}

const MARK = 'kinetis-queue:on-job-failed';

/**
 * Marks the method `failed(error, ...providers)` of a job class. A worker calls it after the job was given up on and the
 * backend has accepted that: at most once, with providers resolved as for `handle()`. What it throws is only reported.
 * It is not called for a job that today's code cannot rebuild, nor where a push runs the job itself (sync).
 *
 * @throws JobDeclarationException on any other method
 * @publicApi
 */
export function OnJobFailed(options: OnJobFailedOptions = {}) {
  return (prototype: object, method: 'failed', _descriptor: PropertyDescriptor): void => {
    const isStatic = typeof prototype === 'function';
    if (String(method) !== 'failed' || isStatic) {
      const owner = isStatic ? prototype.name : prototype.constructor.name;
      throw new JobDeclarationException(
        `Class ${owner}: @OnJobFailed() is on ${isStatic ? 'the static ' : ''}${String(method)}(). A worker calls the ` +
          'method named failed of an instance. Name it so, or take @OnJobFailed() away.',
      );
    }
    Reflect.defineMetadata(MARK, options, prototype);
  };
}

/** What `@OnJobFailed()` was given on the class or a superclass of it, null where there is none. */
export function onJobFailedOptions(prototype: object): OnJobFailedOptions | null {
  return (Reflect.getMetadata(MARK, prototype) as OnJobFailedOptions | undefined) ?? null;
}
