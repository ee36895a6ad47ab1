// Merges new arguments into stored ones. Those that stay are never encoded again, because a schema or a codec could change them.
import { isDeepStrictEqual } from 'node:util';
import {
  InvalidQueueArgumentException,
  type JobBody,
  JobReconstructionException,
  MAX_BODY_BYTES,
  type StoredArguments,
  type WireObject,
} from '../../contract/index.js';
import { encryptArguments, openArguments, whyLocked } from '../../encryption/index.js';
import { orUndefined } from '../../internal/or-undefined.js';
import type { ArgumentPlan } from '../../jobs/arguments/argument-plan.js';
import { hasPlaceholder } from '../../jobs/arguments/placeholders.js';
import { isPlainObject, type Path, valueAt } from '../../jobs/arguments/wire-value.js';
import {
  BudgetExceeded,
  decryptedIn,
  groupOf,
  isJobClass,
  type JobDefinition,
  jobDefinition,
  jobTooLarge,
  markedValues,
  type PushableJob,
  rebuildJob,
  SizeBudget,
  uniqueKeyOf,
} from '../../jobs/index.js';
import { copiedSecrets, hashUniqueKey, type QueueConnection } from '../../queue/index.js';
import { rejected } from './rejected.js';

export type ArgumentChanges = Readonly<Record<string, unknown>>;

export type SourceJob = Pick<JobBody, 'id' | 'class' | 'args' | 'undefinedArgs' | 'group' | 'metadata'>;

export interface MergedArguments {
  readonly definition: JobDefinition;
  /** The job with the merged arguments, as a worker would build it. */
  readonly job: PushableJob;
  /** The same with the old arguments. It is undefined if they do not fit the class, which may be why the job has failed. */
  readonly before: PushableJob | undefined;
  /** They are encrypted as in a push. */
  readonly stored: StoredArguments;
  readonly isChanged: boolean;
}

/** Throws as a push would, and as a worker would that cannot decrypt or rebuild the job. */
export function mergeArguments(
  connection: QueueConnection,
  source: SourceJob,
  changes: ArgumentChanges,
): MergedArguments {
  const definition = definitionOf(connection, source);
  const opened = openArguments(connection.keyring, source.args);
  const locked = whyLocked(connection.keyring, opened);
  if (locked) throw locked;
  const old = { args: opened, undefinedArgs: source.undefinedArgs };
  const merged = withChanges(definition, old, changes);
  return {
    definition,
    job: rebuildJob(definition, merged),
    before: orUndefined(() => rebuildJob(definition, old)),
    stored: { ...merged, args: encrypted(connection, definition, source, merged.args, opened) },
    isChanged: !isDeepStrictEqual(merged, withChanges(definition, old, {})),
  };
}

/** `stored` is the hash of the job's unique key. */
export function changesKey(merged: MergedArguments, stored: string | null): boolean {
  if (typeof Reflect.get(merged.job, 'uniqueKey') !== 'function') return false;
  return changesDerived(merged, stored, (job) => hashUniqueKey(uniqueKeyOf(job) ?? ''));
}

/** The job would count towards the limits and the order of a group that it no longer belongs to. */
export function assertSameGroup(merged: MergedArguments, { id, group }: SourceJob): void {
  const { definition } = merged;
  if (definition.group && changesDerived(merged, group ?? null, (job) => groupOf(definition, job)))
    throw rejected(
      'args-fixed',
      id,
      'cannot get these arguments, because they would give it another group. Push a new job.',
    );
}

/**
 * Whether the new arguments would give the job another key or group than `stored`. A value that differs from what the old arguments
 * give has come from the options of the push, and stays.
 */
function changesDerived(
  { job, before }: MergedArguments,
  stored: string | null,
  derive: (job: PushableJob) => string | null,
): boolean {
  const old = before && orUndefined(() => derive(before));
  return (old === undefined || old === stored) && derive(job) !== stored;
}

/** Returns the class of a job, if this process has it. */
export function classOf(
  { registry }: QueueConnection,
  { id, class: name, metadata }: SourceJob,
): JobDefinition | null {
  if (metadata['bullmq'] !== undefined)
    throw rejected(
      'unsupported',
      id,
      'was added through the BullMQ classes. Use their job.updateData() and job.retry().',
    );
  return registry?.().find(name) ?? null;
}

function definitionOf(connection: QueueConnection, source: SourceJob): JobDefinition {
  const { id, class: name } = source;
  const definition = classOf(connection, source);
  if (definition) return definition;
  throw new JobReconstructionException(
    'unknown-class',
    `rerun(): new arguments need the class of job ${id}, which this process lacks. Call admin.rerun() in an ` +
      `application that has ${name} in provideJobs(…).`,
  );
}

function withChanges(
  definition: JobDefinition,
  old: StoredArguments,
  changes: ArgumentChanges,
): StoredArguments {
  const args = { ...old.args };
  let undefinedArgs = [...(old.undefinedArgs ?? [])];
  const budget = new SizeBudget(MAX_BODY_BYTES);
  for (const [name, given] of Object.entries(changes)) {
    const plan = planOf(definition, name);
    assertKeepsValues(old.args, { [name]: given });
    const { parameter } = plan;
    const value =
      name === 'data' && extendsDefineJob(definition.target) ? mergedData(plan, old.args, given) : given;
    undefinedArgs = undefinedArgs.filter((each) => each !== parameter && !each.startsWith(`${parameter}.`));
    try {
      budget.nextArgument();
      const encoded = plan.encode(value, budget, undefinedArgs);
      if (encoded !== undefined) args[name] = encoded;
      else delete args[name];
      if (encoded === undefined && !plan.optional) undefinedArgs.push(parameter);
    } catch (error) {
      throw error instanceof BudgetExceeded ? jobTooLarge(definition) : error;
    }
    // A display also hides values that the class does not mark, such as a field named `password`.
    if (hasPlaceholder(args[name]) && !hasPlaceholder(old.args[name])) {
      throw new InvalidQueueArgumentException(
        `rerun(): args.${name} holds a placeholder from a display, instead of a secret. Pass only the values that change.`,
      );
    }
  }
  return { args, undefinedArgs: undefinedArgs.length > 0 ? undefinedArgs.toSorted() : undefined };
}

function planOf({ name: job, args: plans }: JobDefinition, name: string): ArgumentPlan {
  const plan = plans.find(({ property }) => property === name);
  if (plan !== undefined) return plan;
  const names = plans.map(({ property }) => property);
  const shown = /^[\w$]{1,80}$/.test(name) ? ` "${name}"` : ' of that name';
  throw new InvalidQueueArgumentException(
    `rerun(): job ${job} has no argument${shown}. Its arguments are: ${names.join(', ') || 'none'}.`,
  );
}

/** A class further down may have its own `@Job()`. */
function extendsDefineJob(target: object | null): boolean {
  if (target === null) return false;
  const isDefined = isJobClass(target) && jobDefinition(target).origin === 'defineJob';
  return isDefined || extendsDefineJob(Reflect.getPrototypeOf(target));
}

/** `data` holds all values of a job from `defineJob()`, so replacing it would drop the fields that the caller has left out. */
function mergedData({ codec, property }: ArgumentPlan, old: WireObject, given: unknown): unknown {
  const stored = old[property];
  const data = stored === undefined ? undefined : (codec.schema?.input ?? codec).decode(stored, []);
  if (!hasFields(data) || !hasFields(given)) return given;
  assertKeepsValues(data, given);
  return { ...data, ...given };
}

/** A lookup that has found nothing must not destroy the only copy of a value. */
function assertKeepsValues(stored: ArgumentChanges, changes: ArgumentChanges): void {
  if (Object.entries(changes).some(([name, value]) => value === undefined && stored[name] !== undefined))
    throw new InvalidQueueArgumentException(
      'rerun(): args would replace a stored value with undefined. Give it a value, or leave it out to keep the stored one.',
    );
}

export function hasFields(value: unknown): value is ArgumentChanges {
  return typeof value === 'object' && value !== null && !Array.isArray(value) && isPlainObject(value);
}

/** What was encrypted stays so, even if the class does not mark it. The job's producer may have known it as a secret. */
function encrypted(
  connection: QueueConnection,
  definition: JobDefinition,
  { group, metadata }: SourceJob,
  args: WireObject,
  opened: WireObject,
): WireObject {
  if (!connection.keyring.encrypts) return args;
  const earlier = decryptedIn(opened);
  const copied = copiedSecrets({ definition, target: connection, group, metadata }, args);
  const marked = markedValues(definition.args, args).map(({ path }) => path);
  const paths: Path[] = [];
  for (const path of [...earlier.paths, ...(copied?.paths ?? [])])
    if (valueAt(args, path) !== undefined && ![...marked, ...paths].some((other) => overlap(path, other)))
      paths.push(path);
  const parts = [...new Set([...earlier.parts, ...(copied?.parts ?? [])])];
  return encryptArguments(connection.keyring, definition, args, { paths, parts });
}

function overlap(one: Path, other: Path): boolean {
  return one.every((key, index) => index >= other.length || key === other[index]);
}
