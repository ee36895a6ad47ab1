import { DeferJobException, UnknownBatchException } from '../contract/index.js';
import { readChildren } from '../features/batches/index.js';
import { ignoreOutage } from '../queue/index.js';
import type { Untyped } from './connection.js';
import { UnrecoverableError } from './errors.js';
import { type JobEntry, findNative } from './find-jobs.js';
import { FAILURE_OPTIONS, failureOptionOf, type JobsOptions } from './job-options.js';
import { inParts, removeJob } from './remove-jobs.js';
import { QueueBinding } from './queue-binding.js';

/** The children of a job by their keys, with their results or the reasons of their failures. */
export interface Dependencies {
  processed: Record<string, Untyped>;
  unprocessed: string[];
  ignored: Record<string, string>;
  failed: string[];
}

type Kinds<Value> = Partial<Record<keyof Dependencies, Value>>;
type DependencyPage = Partial<Dependencies & Record<`next${Capitalize<keyof Dependencies>}Cursor`, number>>;

/** The part of `Job` that concerns flows. */
export abstract class JobWithChildren {
  parent?: { id?: string; queueKey: string } | undefined;
  parentKey?: string | undefined;

  constructor(opts: JobsOptions) {
    if (!opts.parent) return;
    const [{ id, queue: queueKey }, option] = [opts.parent, failureOptionOf(opts)];
    this.parent = { id, queueKey, ...(option && { [FAILURE_OPTIONS[option].flag]: true }) };
    this.parentKey = `${queueKey}:${id}`;
  }

  protected abstract readDependencies(): Promise<Dependencies>;

  async getChildrenValues<Value = Untyped>(): Promise<Record<string, Value>> {
    return (await this.readDependencies()).processed;
  }

  async getIgnoredChildrenFailures(): Promise<Record<string, string>> {
    return (await this.readDependencies()).ignored;
  }

  /** The first page has all children of the given kinds, so each cursor is 0. */
  async getDependencies(kinds: Kinds<{ cursor?: number; count?: number }> = {}): Promise<DependencyPage> {
    const page = Object.fromEntries(ofKinds(await this.readDependencies(), kinds));
    for (const kind of Object.keys(kinds))
      page[`next${kind.charAt(0).toUpperCase()}${kind.slice(1)}Cursor`] = 0;
    return page;
  }

  async getDependenciesCount(kinds: Kinds<boolean> = {}): Promise<Kinds<number>> {
    const lists = ofKinds(await this.readDependencies(), kinds);
    return Object.fromEntries(lists.map(([kind, list]) => [kind, Object.keys(list).length]));
  }
}

/** Selecting no kind selects all of them. */
function ofKinds(all: Dependencies, kinds: Kinds<unknown>): [string, Untyped][] {
  const selected = Object.entries(all).filter(([kind]) => Reflect.get(kinds, kind));
  return selected.length > 0 ? selected : Object.entries(all);
}

export async function dependenciesOf(
  { connection }: QueueBinding,
  entry: JobEntry | null,
): Promise<Dependencies> {
  const found: Dependencies = { processed: {}, unprocessed: [], ignored: {}, failed: [] };
  if (!entry?.label.flow?.isParent) return found;
  const children = await readChildren(connection, entry.nativeId);
  if (children === null)
    throw new UnknownBatchException(
      'The flow of this job is no longer kept. Read its children in the processor.',
    );
  for (const { name, state, onFailure, error, result } of children) {
    // A result that could not be stored throws only when it is read.
    if (result) Object.defineProperty(found.processed, name, result);
    else if (state === 'succeeded') found.processed[name] = null;
    else if (state !== 'failed' || onFailure === 'block') found.unprocessed.push(name);
    else if (onFailure === 'ignore') found.ignored[name] = error?.message ?? '';
    else found.failed.push(name);
  }
  return found;
}

/** A child with `failParentOnFailure` releases its parent, which then fails in place of running. */
export async function assertChildrenDone(binding: QueueBinding, entry: JobEntry): Promise<void> {
  const found = await dependenciesOf(binding, entry).catch(ignoreOutage);
  if (!found) throw new DeferJobException(1);
  const { failed, unprocessed } = found;
  if (failed.length > 0) throw new UnrecoverableError(`child ${failed[0]} failed`);
  if (unprocessed.length > 0) throw new UnrecoverableError(`Job ${entry.id} has pending dependencies.`);
}

/** Returns false if one of the jobs is active. Each parent goes before its children, whose removal would release it. */
export async function removeTree(
  binding: QueueBinding,
  root: JobEntry,
  withChildren: boolean,
): Promise<boolean> {
  const jobs = [{ binding, entry: root }];
  // The list grows while it is read.
  for (const { entry: parent } of withChildren ? jobs : []) {
    const children = parent.label.flow?.isParent && (await readChildren(binding.connection, parent.nativeId));
    await inParts(children || [], async ({ id, queue }) => {
      const own =
        queue === binding.queue
          ? binding
          : new QueueBinding(binding.client, queue as string, binding.calls.patience);
      const entry = await findNative(own, id as string);
      if (entry !== null) jobs.push({ binding: own, entry });
    });
  }
  if (jobs.some(({ entry }) => entry.state === 'active')) return false;
  for (const { binding: own, entry } of jobs) {
    const prev = entry.state === 'waiting' ? 'wait' : entry.state;
    if (await removeJob(own, entry)) own.events.publish('removed', entry.id, { prev });
    else if (entry === root) return false;
  }
  return true;
}
