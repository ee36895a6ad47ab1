import {
  JobReconstructionException,
  type StoredArguments,
  UnserializableJobException,
  type WireValue,
} from '../../contract/index.js';
import type { ArgumentPlan, JobDefinition, JobInstance } from '../job-definition.js';
import { errorName } from './custom-codecs.js';

/**
 * A job's constructor arguments, read from its properties, by wire name. Arrays and objects in the result are the
 * job's own: make text of it before anything else runs.
 *
 * @throws UnserializableJobException where an argument has no wire form
 */
export function encodeArguments(
  definition: Pick<JobDefinition, 'name' | 'args'>,
  job: object,
): StoredArguments {
  const undefinedArgs: string[] = [];
  const encoded: { [name: string]: WireValue } = {};
  for (const plan of definition.args) {
    const value = readProperty(definition, plan, job);
    if (value !== undefined) encoded[plan.parameter] = plan.encode(value);
    else if (plan.optional) continue;
    else if (plan.property in job) undefinedArgs.push(plan.parameter);
    else refuseUndefined(definition, plan, job);
  }
  return undefinedArgs.length === 0 ? { args: encoded } : { args: encoded, undefinedArgs };
}

type NameOnly = Pick<JobDefinition, 'name'>;

function readProperty({ name }: NameOnly, plan: ArgumentPlan, job: object): unknown {
  try {
    return (job as { readonly [property: string]: unknown })[plan.property];
  } catch {
    throw new UnserializableJobException(
      `Job ${name}: argument "${plan.parameter}" cannot be read, its getter threw. Mend the getter, or ` +
        'name another property in @Job({ args }).',
    );
  }
}

function refuseUndefined({ name }: NameOnly, plan: ArgumentPlan, job: object): never {
  const problem =
    plan.property in job
      ? 'is undefined. Pass null, give the parameter a default, or mark it with @Optional() of @nestjs/common'
      : `has no property "${plan.property}" on the instance to be read from. Name the right one with @Job({ args })`;
  throw new UnserializableJobException(
    `Job ${name}: argument "${plan.parameter}" has no wire form: it ${problem}.`,
  );
}

/**
 * A job made anew from its stored arguments, through its constructor. Shares nothing with `args`.
 *
 * @throws JobReconstructionException where the arguments do not fit today's constructor, or it throws
 */
export function rebuildJob(
  definition: JobDefinition,
  { args, undefinedArgs = [] }: StoredArguments,
): JobInstance {
  const plans = definition.args.map((plan) =>
    undefinedArgs.includes(plan.parameter) ? { ...plan, optional: true } : plan,
  );
  return rebuildInstance({ ...definition, args: plans }, args) as JobInstance;
}

/** What is known of a class whose instances travel by their constructor's arguments. */
export interface Rebuildable {
  readonly name: string;
  // oxlint-disable-next-line typescript/no-explicit-any -- its arguments are checked by their plans
  readonly target: new (...args: any[]) => object;
  readonly args: readonly ArgumentPlan[];
}

/** The same for a class that is no job's. */
export function rebuildInstance(
  definition: Rebuildable,
  args: { readonly [name: string]: WireValue },
): object {
  const values = argumentValues(definition, args);
  try {
    return new definition.target(...values);
  } catch (error) {
    throw new JobReconstructionException(
      'constructor-threw',
      `Job ${definition.name}: the constructor threw (${errorName(error)}) when the job was rebuilt. Let it only assign its ` +
        'arguments, and check them in handle().',
      { cause: error },
    );
  }
}

function argumentValues(definition: Rebuildable, args: { readonly [name: string]: WireValue }): unknown[] {
  const values: unknown[] = [];
  let known = 0;
  for (const plan of definition.args) {
    // Own keys only: `constructor` is a name that every object answers to.
    const value = Object.hasOwn(args, plan.parameter) ? args[plan.parameter] : undefined;
    if (value !== undefined) {
      known += 1;
      values.push(plan.decode(value));
    } else if (plan.optional) {
      values.push(undefined);
    } else {
      throw new JobReconstructionException(
        'missing-argument',
        `Job ${definition.name}: no argument "${plan.parameter}" is stored, but today's constructor requires it. Give ` +
          'it a default or @Optional() for jobs that older code pushed.',
      );
    }
  }
  if (Object.keys(args).length !== known) refuseExtra(definition, args);
  return values;
}

function refuseExtra(definition: Rebuildable, args: object): never {
  const names = new Set(definition.args.map((plan) => plan.parameter));
  const extra = Object.keys(args).filter((name) => !names.has(name));
  const told = extra
    .map((name) => (/^[\w$]{1,80}$/.test(name) ? `"${name}"` : 'one that is no name'))
    .slice(0, 3);
  throw new JobReconstructionException(
    'extra-argument',
    `Job ${definition.name}: ${extra.length === 1 ? 'an argument is' : `${extra.length} arguments are`} stored that ` +
      `today's constructor does not have: ${told.join(', ')}. Keep the parameter until the jobs of older code have run.`,
  );
}
