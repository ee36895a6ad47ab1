import { DeferJobException, UnknownBatchException } from '../../contract/index.js';
import {
  Batches,
  placeOf,
  readAllChildren,
  readChildren,
  readChildResults,
  type TreeChild,
} from '../../features/batches/index.js';
import { ignoreOutage } from '../../queue/index.js';
import type { QueueBinding } from '../connection/queue-binding.js';
import type { JobEntry } from '../jobs/find-jobs.js';
import { FAILURE_OPTIONS, failureOptionOf, type JobsOptions } from '../jobs/job-options.js';
import { failedChildren, pendingChildren, UnrecoverableError } from '../names/errors.js';
import type { Untyped } from '../names/untyped.js';

/** The children of a job by their keys, with their results or the reasons of their failures. */
export interface Dependencies {
  processed: Record<string, Untyped>;
  unprocessed: string[];
  ignored: Record<string, string>;
  failed: string[];
}

// An application cannot import `Dependencies`. As mapped types, these two can be spelled out in its declaration files.
type Kinds<Value> = { [Kind in keyof Dependencies]?: Value };
type DependencyPage = { [Kind in keyof Dependencies]?: Dependencies[Kind] } & {
  [Kind in keyof Dependencies as `next${Capitalize<Kind>}Cursor`]?: number;
};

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
  if (children === null) throw flowIsGone();
  found.processed = await readChildResults(connection, children);
  for (const child of children) {
    if (isUnprocessed(child)) found.unprocessed.push(child.name);
    else if (isIgnored(child)) found.ignored[child.name] = child.failure?.error.message ?? '';
    else if (failsParent(child)) found.failed.push(child.name);
  }
  return found;
}

export function isUnprocessed({ state, onFailure }: TreeChild): boolean {
  return state === 'failed' ? onFailure === 'block' : state !== 'succeeded';
}

function isIgnored({ state, onFailure }: TreeChild): boolean {
  return state === 'failed' && onFailure === 'ignore';
}

export function failsParent({ state, onFailure }: TreeChild): boolean {
  return state === 'failed' && onFailure === 'release';
}

function flowIsGone(): Error {
  return new UnknownBatchException(
    'The flow of this job is no longer kept. Read its children in the processor.',
  );
}

/**
 * A child with `failParentOnFailure` releases its parent, which then fails in place of running, even if that child is retried
 * first. After the parent's own retry, only a new failure counts.
 */
export async function assertNoChildFailed(
  { connection }: QueueBinding,
  { nativeId }: JobEntry,
  retriedAt: number | undefined,
): Promise<void> {
  const children = await readAllChildren(connection, nativeId).catch(ignoreOutage);
  if (children === undefined) throw new DeferJobException(1);
  if (children === null) throw flowIsGone();
  const failedAt = ({ failure }: TreeChild): number => failure?.failedAt ?? -Infinity;
  const counts = (child: TreeChild): boolean =>
    retriedAt === undefined
      ? child.failure !== null
      : child.state === 'failed' && failedAt(child) >= retriedAt;
  const [latest] = children
    .filter((child) => child.onFailure === 'release' && counts(child))
    .sort((a, b) => failedAt(b) - failedAt(a));
  if (latest) throw new UnrecoverableError(`child ${latest.name} failed`);
}

/** Returns why a parent cannot complete. That happens only if it, or one of its children, was retried after its release. */
export async function obstacleOf(
  { connection }: QueueBinding,
  { id, nativeId }: JobEntry,
): Promise<Error | null> {
  const place = placeOf(nativeId);
  if (place === null) return null;
  const graph = await connection.feature(Batches).records.readGraph(place.id);
  const hasAwaitedAll = graph[place.index]?.after.every((child) => graph[child]?.onFailure === 'block');
  const children = hasAwaitedAll ? [] : ((await readChildren(connection, nativeId)) ?? []);
  if (children.some(isUnprocessed)) return pendingChildren(id);
  return children.some(failsParent) ? failedChildren(id) : null;
}
