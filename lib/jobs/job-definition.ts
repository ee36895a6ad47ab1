import 'reflect-metadata';
import {
  forcedTracking,
  GROUP,
  JobDeclarationException,
  parseArgument,
  type TrackOption,
  UNIQUE_KEY,
} from '../contract/index.js';
import { describeType } from '../internal/describe.js';
import type { ArgumentPlan } from './arguments/argument-plan.js';
import { privateGettersOf } from './arguments/lost-fields.js';
import { unstableName } from './class-names.js';
import type { Backoff, SharedJobSettings, StepsSettings } from './job-options.js';
import { declareRelatives } from './job-relatives.js';

/* oxlint-disable typescript/no-explicit-any -- `unknown[]` would reject every typed constructor and handler */

/** An instance of a job class that has its own `handle()`. */
export interface JobInstance {
  /** Does the work of the job. Nest injects its parameters. */
  handle(...dependencies: any[]): unknown;
}

/** A decorator does not change a type, so this can only rule out classes, functions, lists and promises. */
type JobWithoutHandle = object & {
  readonly [Symbol.hasInstance]?: never;
  readonly [Symbol.iterator]?: never;
  readonly then?: never;
};

/**
 * Settings for the compiler, which an application adds in `declare module '@kinetis/nestjs-queue'`.
 *
 * With `strictJobs: true`, a job must have `handle()`, come from `defineJob()`, or be in the union `otherJobs`.
 *
 * @example interface QueueTypes { strictJobs: true; otherJobs: ImportLine | ExportLine }
 * @publicApi
 */
export interface QueueTypes {}

export type IfStrict<Then, Else> = QueueTypes extends { readonly strictJobs: true } ? Then : Else;

type OtherJob = QueueTypes extends { readonly otherJobs: infer J extends object } ? J : never;

/** An instance of any job class, with or without `handle()`. `QueueTypes` can make it stricter. */
export type PushableJob = JobInstance | IfStrict<DefinedJob | OtherJob, JobWithoutHandle>;

/** Tells a defined job from any other object that has `data`. The property does not exist at run time. */
type DefinedMark = IfStrict<{ readonly '~defineJob': true }, {}>;

/** An instance of a class from `defineJob()`. */
export interface DefinedJob<Data = unknown, Result = unknown> extends DefinedMark {
  readonly data: Data;
  /** Carries the type of the result. It does not exist at run time. */
  readonly '~result'?: () => Result;
}

/** An Observable of RxJS. It is declared here so that the types of this package depend on no other package. */
export interface ObservableLike<Value = unknown> {
  subscribe(...observer: any[]): unknown;
  forEach(next: (value: Value) => void, ...deprecated: any[]): Promise<void>;
}

/** The ways in which a handler or a step can return its value. */
export type Eventually<Value> = Value | ObservableLike<Value> | PromiseLike<Value | ObservableLike<Value>>;

/** The value behind a promise, an Observable, or a promise of an Observable. */
export type Produced<Returned> = Emitted<Awaited<Returned>>;

/** With `infer`, generic code could not return a `Produced<T>` as an `Awaited<T>`. */
type Emitted<T> = T extends ObservableLike<any> ? Parameters<Parameters<T['forEach']>[0]>[0] : T;

/** What a job's `handle()` returns, or else the result type that `defineJob()` names. */
export type JobResult<J> = J extends JobInstance
  ? Produced<ReturnType<J['handle']>>
  : J extends DefinedJob<unknown, infer Result>
    ? Result
    : unknown;

/** A job class, with or without `handle()`. */
export type JobClass<T extends PushableJob = PushableJob> = new (...args: any[]) => T;

/** A class that a decorator accepts, whether or not `QueueTypes` lists it. */
export type AnyJobClass = new (...args: any[]) => JobInstance | JobWithoutHandle;

/** The options of `@OnJobFailed()`. */
export interface OnJobFailedOptions {
  /** The injection tokens for the parameters after the error, in order. Defaults to their emitted types. */
  readonly inject?: readonly unknown[];
}

/** What a job class declares, with the defaults of `JobOptions`. It refers to no application or provider. */
export interface JobDefinition {
  readonly target: AnyJobClass;
  readonly name: string;
  /** The name is the class name, and a build tool seems to have changed it. Such a class cannot be pushed or registered. */
  readonly hasUnstableName?: boolean;
  /** What has generated the class. It is undefined for a class with `@Job()`. */
  readonly origin?: 'defineJob' | 'listener';
  readonly aliases: readonly string[];
  /** See job-relatives.ts. */
  readonly relatives?: readonly string[] | undefined;
  readonly queue: string;
  readonly connection: string | null;
  readonly maxAttempts: number | null;
  readonly backoff: Backoff;
  readonly priority: number;
  readonly leaseSeconds: number | null;
  readonly timeoutSeconds: number | null;
  readonly expiresInSeconds?: number | undefined;
  /** It is undefined if the connection decides. */
  readonly track?: TrackOption | undefined;
  /** It is undefined unless the job has durable steps. */
  readonly steps?: { readonly deadlineSeconds: number } | undefined;
  /** A decorator may wrap the code that runs the job's steps. Unlike `steps`, this is not stored with the job. */
  readonly allowsDecorators?: boolean | undefined;
  /** It is undefined unless the job runs in a child process. */
  readonly isolated?: { readonly maxMemoryMb?: number | undefined } | undefined;
  /** Its result has not been validated. */
  readonly group?: ((job: PushableJob) => unknown) | undefined;
  readonly args: readonly ArgumentPlan[];
  /** The getters that return a `#private` field. */
  readonly privateGetters?: readonly string[];
  /** It is false if the class leaves its handler to a provider. */
  readonly hasHandle: boolean;
  readonly inject: readonly unknown[] | null;
  /** It is null if the class has no `@OnJobFailed()` method. */
  readonly failedMethod: OnJobFailedOptions | null;
}

const DEFINITION = 'kinetis-queue:job';
const SUBCLASSES = 'kinetis-queue:job-subclasses';
const NAMES = 'kinetis-queue:job-names';

export function storeDefinition(
  settings: SharedJobSettings & Pick<JobDefinition, 'isolated'> & { readonly steps?: StepsSettings },
  fields: Omit<JobDefinition, keyof SharedJobSettings>,
): JobDefinition {
  if (settings.steps !== undefined && settings.isolated !== undefined) {
    throw new JobDeclarationException(
      `Job ${fields.name} cannot have steps and be isolated. Move its heavy work to an isolated job, and run that with steps.job().`,
    );
  }
  const aliases = [...new Set(settings.aliases)].filter((alias) => alias !== fields.name);
  const parent = Reflect.getMetadata(DEFINITION, fields.target) as JobDefinition | undefined;
  const definition: JobDefinition = Object.freeze({
    ...fields,
    aliases,
    relatives: declareRelatives(fields.name, aliases, parent),
    privateGetters: privateGettersOf(fields),
    queue: settings.queue,
    connection: settings.connection ?? null,
    maxAttempts: settings.maxAttempts,
    backoff: settings.backoff,
    priority: settings.priority,
    leaseSeconds: settings.leaseSeconds ?? null,
    timeoutSeconds: settings.timeoutSeconds ?? null,
    expiresInSeconds: settings.expiresInSeconds,
    track: settings.steps === undefined ? settings.track : forcedTracking(settings.track),
    steps: settings.steps && { deadlineSeconds: settings.steps.deadlineSeconds },
    allowsDecorators: settings.steps?.allowDecorators,
    isolated: settings.isolated,
    group: settings.group,
  });
  Reflect.defineMetadata(DEFINITION, definition, fields.target);
  recordNames(definition);
  return definition;
}

/** Each class keeps the names of its subclasses too, because a producer need not register any of them. */
function recordNames({ target, name, aliases }: JobDefinition): void {
  for (let each: object | null = target; typeof each === 'function'; each = Reflect.getPrototypeOf(each)) {
    if (isJobClass(each)) Reflect.defineMetadata(NAMES, new Set([...namesOf(each), name, ...aliases]), each);
  }
}

function namesOf(target: object): ReadonlySet<string> {
  return (Reflect.getOwnMetadata(NAMES, target) as Set<string> | undefined) ?? new Set();
}

/** Whether a stored name is the name or an alias of a job class, or of a subclass that this process has loaded. */
export function isNameOf({ target }: JobDefinition, name: string): boolean {
  return namesOf(target).has(name);
}

type DefineSubclass = (subclass: AnyJobClass) => JobDefinition;

/** Makes the direct subclasses of `base` jobs. They have no decorator, so each is defined on first use. */
export function defineSubclasses(base: AnyJobClass, define: DefineSubclass): void {
  Reflect.defineMetadata(SUBCLASSES, define, base);
}

function definerOf(target: Function): DefineSubclass | undefined {
  return Reflect.getOwnMetadata(SUBCLASSES, Reflect.getPrototypeOf(target) ?? {}) as
    | DefineSubclass
    | undefined;
}

/** A subclass of a job class is not a job, unless it has its own `@Job()` or directly extends `defineJob()`. */
export function isJobClass(target: unknown): boolean {
  return (
    typeof target === 'function' &&
    (Reflect.hasOwnMetadata(DEFINITION, target) || definerOf(target) !== undefined)
  );
}

/** Whether the value is an instance of a job class. */
export function isJob(value: unknown): boolean {
  const target = classOf(value);
  return target !== Object && isJobClass(target);
}

/** The class is read from the prototype, because an argument may be named `constructor`. */
function classOf(value: unknown): Function | undefined {
  return typeof value === 'object' && value !== null ? Reflect.getPrototypeOf(value)?.constructor : undefined;
}

/** Returns the definition of a job class. Throws `JobDeclarationException` for anything else. */
export function jobDefinition(target: unknown): JobDefinition {
  if (typeof target !== 'function') {
    throw new JobDeclarationException(`Expected a job class, but got ${describeType(target)}.`);
  }
  const definition =
    (Reflect.getOwnMetadata(DEFINITION, target) as JobDefinition | undefined) ??
    definerOf(target)?.(target as AnyJobClass);
  if (definition !== undefined) return definition;
  const inherited = Reflect.getMetadata(DEFINITION, target) as JobDefinition | undefined;
  const name = target.name === '' ? 'An anonymous class' : `Class ${target.name}`;
  const problem =
    inherited === undefined ? 'is not a job' : `extends the job ${inherited.name}, but is not a job itself`;
  throw new JobDeclarationException(`${name} ${problem}. Add @Job() to it.`);
}

/** Returns the definition of a job instance. Throws `JobDeclarationException` for anything else. */
export function jobDefinitionOf(job: unknown): JobDefinition {
  const target = classOf(job);
  if (target !== undefined && target !== Object && !Array.isArray(job)) return jobDefinition(target);
  const problem =
    typeof job === 'function' && isJobClass(job)
      ? `the class ${job.name} itself. Pass new ${job.name}(…).`
      : `${describeType(job)}. Write a class with @Job() or defineJob(), and pass new ThatClass(…). A list goes to pushMany().`;
  throw new JobDeclarationException(`Expected an instance of a class that has @Job(), but got ${problem}`);
}

export function assertStableName({ name, hasUnstableName }: JobDefinition): void {
  if (hasUnstableName) throw unstableName(`Job class "${name}"`, name, "@Job({ name: '…' })");
}

/** Returns the result of the job's `uniqueKey()` method, or null if it has none. Throws if the result is invalid. */
export function uniqueKeyOf(job: PushableJob): string | null {
  const method: unknown = Reflect.get(job, 'uniqueKey');
  if (typeof method !== 'function') return null;
  const key: unknown = Reflect.apply(method, job, []);
  return parseArgument(`${jobDefinitionOf(job).target.name}.uniqueKey()`, UNIQUE_KEY, key);
}

/** Returns the result of the job's `group` function, or null if it has none. Throws if the result is invalid. */
export function groupOf({ name, group }: JobDefinition, job: PushableJob): string | null {
  if (group === undefined) return null;
  return parseArgument(`The result of the group function of ${name}`, GROUP, group(job) ?? null);
}

/** A chunk shares one call of its handler, which cannot be suspended for one job. `subject` begins the error. */
export function assertChunkable(subject: string, { name, steps, isolated }: JobDefinition): void {
  if (isolated !== undefined) {
    throw new JobDeclarationException(
      `${subject} handles chunks, but ${name} is isolated, and runs alone in its process. Remove the option chunk, or ` +
        'push one isolated job with a list of items.',
    );
  }
  if (steps === undefined) return;
  throw new JobDeclarationException(
    `${subject} handles chunks, but ${name} has steps. Remove the option chunk, or move the shared work to a child job.`,
  );
}

/** The worker holds the job, and cannot join a transaction of its child. Tests that run the job in place get the same error. */
export function cannotComplete(name: string): Error {
  return new JobDeclarationException(
    `complete() cannot end the isolated job ${name}. Make its writes idempotent, or push a job that is not isolated to make ` +
      'them and call complete().',
  );
}
