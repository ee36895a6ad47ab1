import 'reflect-metadata';
import { JobDeclarationException, parseArgument, UNIQUE_KEY, type WireValue } from '../contract/index.js';
import { describe } from '../internal/describe.js';
import type { Backoff } from './job-options.js';
import type { OnJobFailedOptions } from './job.decorator.js';

/** What can be pushed: an instance whose class has a `handle` method. */
export interface JobInstance {
  // Parameters of a handler are any providers at all; `unknown[]` would refuse every real handler.
  // oxlint-disable-next-line typescript/no-explicit-any
  handle(...dependencies: any[]): unknown;
}

/** A job class as a value. */
// oxlint-disable-next-line typescript/no-explicit-any
export type JobClass<T extends JobInstance = JobInstance> = new (...args: any[]) => T;

/** How one constructor argument travels. Planned once per class, at decoration. */
export interface ArgumentPlan {
  readonly index: number;
  /**
   * The name on the wire: the property's, which survives minifiers. They rename a constructor's parameters, so that
   * the parameter's own name would change with the next build.
   */
  readonly parameter: string;
  /** The property of the instance that holds the value. */
  readonly property: string;
  readonly sensitive: boolean;
  /** For the log at boot: what will work otherwise than it looks. */
  readonly warning: string | null;
  /** The parameter has a default, or is assigned as `p ?? …`, or is `@Optional()`: a top-level undefined is left out. */
  readonly optional: boolean;
  /** On the wire the argument is an object that has these; absent where it is one value. */
  readonly parts?: readonly ArgumentPlan[];
  /** To the wire; throws `UnserializableJobException`. */
  encode(value: unknown): WireValue;
  /** From the wire, checked against today's type; throws `JobReconstructionException`. */
  decode(value: WireValue): unknown;
}

/** Everything that a job class declares, read once. Only data and the argument plans: no provider, no registry. */
export interface JobDefinition {
  readonly target: JobClass;
  /** Wire name. */
  readonly name: string;
  /** `@Job({ name })` gave it; else it is the class's, which a minifier may have shortened. */
  readonly explicitName?: boolean;
  readonly aliases: readonly string[];
  readonly queue: string;
  /** The connection that the job names, null for whichever queue pushes it. */
  readonly connection: string | null;
  /** null: the worker's default. */
  readonly maxAttempts: number | null;
  readonly backoff: Backoff;
  readonly priority: number;
  readonly leaseSeconds: number | null;
  readonly timeoutSeconds: number | null;
  readonly args: readonly ArgumentPlan[];
  /** Tokens for `handle()` given by `@Job({ inject })`, null where emitted metadata serves. */
  readonly inject: readonly unknown[] | null;
  /** What `@OnJobFailed()` on its method `failed` was given, null where there is none. */
  readonly onFailed?: OnJobFailedOptions | null;
}

const DEFINITION = 'kinetis-queue:job';

/** Keeps a definition on its class. Called by `@Job()` only. */
export function keepJobDefinition(target: object, definition: JobDefinition): void {
  Reflect.defineMetadata(DEFINITION, definition, target);
}

/** True for a class that is decorated itself: a subclass of a job class is no job without a `@Job()` of its own. */
export function isJobClass(target: unknown): boolean {
  return typeof target === 'function' && ownDefinition(target) !== undefined;
}

/**
 * What a job class declares.
 *
 * @throws JobDeclarationException where the class is not decorated
 */
export function jobDefinition(target: unknown): JobDefinition {
  const definition = typeof target === 'function' ? ownDefinition(target) : undefined;
  if (definition !== undefined) return definition;
  throw new JobDeclarationException(notAJob(target));
}

/**
 * What the class of an instance declares.
 *
 * @throws JobDeclarationException where that class is not decorated
 */
export function jobDefinitionOf(instance: unknown): JobDefinition {
  if (typeof instance !== 'object' || instance === null)
    throw new JobDeclarationException(noInstance(instance));
  // Through the prototype: an argument may be named `constructor`.
  const prototype: unknown = Object.getPrototypeOf(instance);
  const target: unknown =
    typeof prototype === 'object' && prototype !== null ? Reflect.get(prototype, 'constructor') : undefined;
  if (target === undefined || target === Object) {
    throw new JobDeclarationException(
      'Expected an instance of a class decorated with @Job(); what came is an instance of no class of its own. Write ' +
        'a class with a handle() method, decorate it with @Job(), and pass new ThatClass(…).',
    );
  }
  return jobDefinition(target);
}

function ownDefinition(target: object): JobDefinition | undefined {
  return Reflect.getOwnMetadata(DEFINITION, target) as JobDefinition | undefined;
}

function noInstance(came: unknown): string {
  const what =
    typeof came === 'function' && isJobClass(came)
      ? `the class ${came.name} itself: pass new ${came.name}(…)`
      : describe(came);
  return `Expected an instance of a class decorated with @Job(), came ${what}.`;
}

function notAJob(target: unknown): string {
  if (typeof target !== 'function')
    return `Expected a job class, came ${target === null ? 'null' : typeof target}.`;
  const inherited = Reflect.getMetadata(DEFINITION, target) as JobDefinition | undefined;
  const name = target.name === '' ? 'A class without a name' : `Class ${target.name}`;
  return inherited === undefined
    ? `${name} is not decorated with @Job(). Add @Job() to it.`
    : `${name} extends the job ${inherited.name} but is not decorated itself. Add @Job() to it.`;
}

/**
 * What the job's own `uniqueKey()` answers, null where its class has none.
 *
 * @throws InvalidQueueArgumentException where it answers no string of 1 to 255 characters
 */
export function uniqueKeyOf(job: JobInstance): string | null {
  const method: unknown = Reflect.get(job, 'uniqueKey');
  if (typeof method !== 'function') return null;
  const key: unknown = Reflect.apply(method, job, []);
  return parseArgument(`${jobDefinitionOf(job).target.name}.uniqueKey()`, UNIQUE_KEY, key);
}
