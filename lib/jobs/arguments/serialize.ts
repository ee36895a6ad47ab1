import {
  JobReconstructionException,
  MAX_BODY_BYTES,
  type StoredArguments,
  UnserializableJobException,
  type WireObject,
  type WireValue,
} from '../../contract/index.js';
import type { JobDefinition } from '../job-definition.js';
import { rememberDecoded } from '../secrets/argument-secrets.js';
import type { ArgumentPlan, SerializableClass } from './argument-plan.js';
import { errorName } from './custom-codecs.js';
import { BudgetExceeded, SizeBudget } from './size-budget.js';

/**
 * Reads a job's constructor arguments from its properties and encodes them. The jobs of a chain share one `budget`.
 *
 * @throws UnserializableJobException
 */
export function encodeArguments(
  definition: JobDefinition,
  job: object,
  budget = new SizeBudget(MAX_BODY_BYTES),
): StoredArguments {
  const undefinedArgs: string[] = [];
  try {
    const args = encodeInstance(definition, job, budget, undefinedArgs);
    return undefinedArgs.length === 0 ? { args } : { args, undefinedArgs };
  } catch (error) {
    throw error instanceof BudgetExceeded ? jobTooLarge(definition) : error;
  }
}

export function jobTooLarge({ name }: JobDefinition): Error {
  return new UnserializableJobException(
    `Job ${name} has more than ${MAX_BODY_BYTES} bytes of arguments, metadata and chained jobs. A value counts ` +
      'each time that it appears. Store large data elsewhere and pass a reference.',
  );
}

/**
 * `note?: string` compiles like a required parameter. So an undefined argument is added to `undefinedArgs`, which lets a
 * worker distinguish it from a parameter that was added after the push.
 */
export function encodeInstance(
  type: SerializableClass,
  instance: object,
  budget: SizeBudget,
  undefinedArgs: string[],
): WireObject {
  const args: Record<string, WireValue> = {};
  for (const plan of type.args) {
    const value = readArgument(type, plan, instance);
    budget.nextArgument();
    const encoded = plan.encode(value, budget, undefinedArgs);
    if (encoded !== undefined) args[plan.property] = encoded;
    else if (!plan.optional) undefinedArgs.push(plan.parameter);
  }
  return args;
}

function readArgument(
  { name }: SerializableClass,
  { property, optional }: ArgumentPlan,
  instance: object,
): unknown {
  let problem = `the instance has no property "${property}"`;
  try {
    const value: unknown = Reflect.get(instance, property);
    if (value !== undefined || optional || property in instance) return value;
  } catch {
    problem = 'its getter threw';
  }
  throw new UnserializableJobException(
    `Job ${name}: argument "${property}" cannot be read, because ${problem}. Fix the property, or name another one ` +
      'in @Job({ args }).',
  );
}

/**
 * Calls the constructor of a job or an event with its decoded arguments. The result shares no object with `stored`.
 *
 * @throws JobReconstructionException if the arguments do not match the constructor, or if the constructor throws
 */
export function rebuildJob<Instance extends object>(
  type: SerializableClass<Instance>,
  stored: StoredArguments,
): Instance {
  const values = decodeArguments(type, stored);
  rememberDecoded(type.args, stored.args, values);
  try {
    return new type.target(...values);
  } catch (error) {
    throw new JobReconstructionException(
      'constructor-threw',
      `Job ${type.name}: the constructor threw ${errorName(error)} when the job was rebuilt. Only assign the ` +
        'arguments in the constructor, and validate them in handle().',
      { cause: error },
    );
  }
}

function decodeArguments(type: SerializableClass, { args, undefinedArgs = [] }: StoredArguments): unknown[] {
  let used = 0;
  const values = type.args.map((plan) => {
    // Every object inherits some names, such as `constructor`.
    const value = Object.hasOwn(args, plan.property) ? args[plan.property] : undefined;
    if (value !== undefined) {
      used += 1;
      return plan.decode(value, undefinedArgs);
    }
    if (plan.optional || undefinedArgs.includes(plan.parameter)) return plan.decode(undefined, undefinedArgs);
    throw new JobReconstructionException(
      'missing-argument',
      `Job ${type.name}: the stored job has no argument "${plan.property}", but the deployed constructor requires ` +
        'it. Give the parameter a default value or @Optional(), so that older jobs can run.',
    );
  });
  if (Object.keys(args).length !== used) throw extraArguments(type, args);
  return values;
}

function extraArguments(type: SerializableClass, args: WireObject): Error {
  const extra = Object.keys(args).filter((name) => type.args.every(({ property }) => property !== name));
  const shown = extra
    .slice(0, 3)
    .map((name) => (/^[\w$]{1,80}$/.test(name) ? `"${name}"` : 'an invalid name'));
  return new JobReconstructionException(
    'extra-argument',
    `Job ${type.name}: the stored job has ${extra.length === 1 ? 'an argument' : `${extra.length} arguments`} that ` +
      `the deployed constructor lacks: ${shown.join(', ')}. Keep a parameter until the older jobs have run.`,
  );
}
