import * as v from 'valibot';
import { InvalidQueueArgumentException, parseArgument } from '../../contract/index.js';
import { describeType } from '../../internal/describe.js';
import { didYouMean } from '../../internal/near-miss.js';
import { BOOLEAN, knownOptions, must, positive } from '../../internal/options.js';
import { adviceFor, isJob, type PushableJob } from '../../jobs/index.js';
import {
  assertChainLength,
  assertJobCount,
  type BareJob,
  hasOptions,
  type JobEntry,
  OPTION_NAMES,
  parseDefaults,
  type PushEntry,
  type PushManyOptions,
  type PushOptions,
  type PushRequest,
  requestOf,
  requestsOfChain,
  SINGLE_JOB_OPTIONS,
} from '../../queue/index.js';
import { type Callback, CALLBACKS, LONGEST_DEADLINE_SECONDS } from './batch-record.js';
import { CHUNK_SIZE, type Dependent } from './member-states.js';

/** The limits of one call, which holds all its members in memory, and of a whole batch. */
const MAX_MEMBERS_OF_CALL = 100_000;
export const MAX_MEMBERS = 10_000_000;
/** With these limits, the graph of a flow fits into one record. */
const MAX_FLOW_JOBS = CHUNK_SIZE;
const MAX_DEPENDENCIES = 100_000;
const MAX_NAME_LENGTH = 200;

/** Jobs that run one after another and count as one member. */
export interface ChainEntry<J extends PushableJob = PushableJob> {
  readonly chain: readonly PushEntry<J>[];
}

/** A member or a callback: a job, a job with its options, or a chain. */
export type BatchEntry<J extends PushableJob = PushableJob> = PushEntry<J> | ChainEntry<J>;

/** When a job of a flow runs. */
export interface FlowDependencies<Name extends string = string> {
  /** The names of the jobs that must succeed first. */
  readonly after?: readonly Name[];
  /** Runs the job once those have ended, even if they failed, were cancelled or were skipped. Defaults to false. */
  readonly runAnyway?: boolean;
}

/** One job of a flow. */
export type FlowEntry<Name extends string = string, J extends PushableJob = PushableJob> =
  | BareJob<J>
  | ((JobEntry<J> | ChainEntry<J>) & FlowDependencies<Name>);

/**
 * The options of `queue.flow()`. The push options among them are defaults for the members, but not for the callbacks.
 *
 * @publicApi
 */
export interface FlowOptions<J extends PushableJob = PushableJob> extends PushManyOptions {
  /** A label for lists and logs, of up to 200 characters. It need not be unique. */
  readonly name?: string;
  /**
   * After this many seconds, an unfinished batch counts as failed. Its members still run. Defaults to a year, and to one
   * day while the batch is open.
   */
  readonly deadlineSeconds?: number;
  /**
   * How long the batch is kept after it has ended, for 30 days at most. Defaults to the connection's `history.maxAgeSeconds`
   * if it succeeds, and otherwise to 30 days. Those count from the deadline if the batch has `deadlineSeconds`.
   */
  readonly retentionSeconds?: number;
  /** Pushed once, when every member has succeeded. */
  readonly onSuccess?: BatchEntry<J>;
  /** Pushed once, when every member has ended and not all have succeeded, or at the deadline. */
  readonly onFailure?: BatchEntry<J>;
  /** Pushed once, when the batch first succeeds, fails or is cancelled. */
  readonly onFinish?: BatchEntry<J>;
}

/**
 * The options of `queue.batch()`.
 *
 * @publicApi
 */
export interface BatchOptions<J extends PushableJob = PushableJob> extends FlowOptions<J> {
  /** Keeps the batch open for `add()`. It cannot finish until you call `seal()`. Defaults to false. */
  readonly open?: boolean;
}

/** The validated jobs of one member or callback. A chain has several. */
export type Links = readonly [PushRequest, ...PushRequest[]];

/** A validated call of `batch()` or `flow()`. */
export interface BatchRequest {
  readonly call: string;
  readonly name: string | null;
  readonly open: boolean;
  readonly deadlineSeconds: number | undefined;
  readonly retentionSeconds: number | undefined;
  readonly transaction: unknown;
  readonly members: readonly Links[];
  readonly callbacks: readonly (readonly [Callback, Links])[];
  /** The names are in the order of `members`. It is null for a batch. */
  readonly flow: { readonly names: readonly string[]; readonly dependents: readonly Dependent[] } | null;
}

const LABEL = must(
  `a string of 1 to ${MAX_NAME_LENGTH} characters`,
  v.pipe(v.string(), v.minLength(1), v.maxLength(MAX_NAME_LENGTH)),
);
const OWN_OPTIONS = v.object({
  name: v.optional(LABEL),
  open: v.optional(BOOLEAN, false),
  deadlineSeconds: v.optional(positive('seconds', LONGEST_DEADLINE_SECONDS)),
  retentionSeconds: v.optional(positive('seconds', 30 * 24 * 3_600)),
});
const CHAIN_ENTRY = knownOptions(['chain'], {
  adviceFor: (key) =>
    `Set options on a step of the chain, as in { job, maxAttempts: 3 }. ${adviceFor(key, OPTION_NAMES) ?? ''}`.trim(),
});
const DEPENDENCIES = v.object({
  after: v.optional(
    must('an array of names', v.array(must('a name', v.pipe(v.string(), v.maxLength(MAX_NAME_LENGTH))))),
    [],
  ),
  runAnyway: v.optional(BOOLEAN, false),
});

export function parseBatch(entries: readonly BatchEntry[], options: BatchOptions): BatchRequest {
  const call = 'batch()';
  const { defaults, ...request } = parseBatchOptions(call, options);
  return { ...request, members: parseMembers(call, entries, defaults), flow: null };
}

export function parseMembers(call: string, entries: readonly BatchEntry[], defaults: PushOptions): Links[] {
  if (!Array.isArray(entries))
    throw invalid(`${call}: the first argument must be an array of jobs, but got ${describeType(entries)}.`);
  if (entries.length > MAX_MEMBERS_OF_CALL) {
    throw invalid(
      `${call}: one call can have at most ${MAX_MEMBERS_OF_CALL} members, but got ${entries.length}. Create the ` +
        'batch with { open: true }, and call add() for each part.',
    );
  }
  assertJobCount(call, countJobs(entries));
  return Array.from(entries, (entry: BatchEntry, index) => parseLinks(`${call}[${index}]`, entry, defaults));
}

export function parseFlow(entries: Readonly<Record<string, FlowEntry>>, options: FlowOptions): BatchRequest {
  const call = 'flow()';
  const { defaults, ...request } = parseBatchOptions(call, options);
  if (typeof entries !== 'object' || entries === null || Symbol.iterator in entries)
    throw invalid(
      `${call}: the first argument must be an object of named jobs, but got ${describeType(entries)}.`,
    );
  const count = Object.keys(entries).length;
  if (count > MAX_FLOW_JOBS)
    throw invalid(`${call}: a flow can have at most ${MAX_FLOW_JOBS} jobs, but got ${count}. Use a batch.`);
  assertJobCount(call, countJobs(Object.values(entries)));
  const nodes = parseNodes(entries);
  const sorted = inDependencyOrder(nodes);
  const indexes = new Map(sorted.map(({ name }, index) => [name, index]));
  const dependents = sorted.flatMap(({ after, runAnyway }, index) =>
    after.length === 0 ? [] : { index, after: after.map((name) => indexes.get(name) as number), runAnyway },
  );
  const members = sorted.map(({ name, entry }) => parseLinks(`${call}.${name}`, entry, defaults));
  return { ...request, members, flow: { names: [...indexes.keys()], dependents } };
}

function parseBatchOptions(call: string, options: BatchOptions) {
  const own = [...Object.keys(OWN_OPTIONS.entries), ...CALLBACKS].filter(
    (key) => key !== 'open' || call === 'batch()',
  );
  const names = knownOptions([...own, ...OPTION_NAMES], { adviceFor, unlisted: SINGLE_JOB_OPTIONS });
  parseArgument(call, names, options);
  const { name = null, open, deadlineSeconds, retentionSeconds } = parseArgument(call, OWN_OPTIONS, options);
  const defaults = parseDefaults(
    call,
    Object.fromEntries(Object.entries(options).filter(([key]) => !own.includes(key))),
  );
  const callbacks = CALLBACKS.flatMap((key) => {
    const entry = options[key];
    return entry === undefined ? [] : [[key, parseLinks(`${call}: ${key}`, entry, {})] as const];
  });
  return {
    call,
    name,
    open,
    deadlineSeconds,
    retentionSeconds,
    transaction: defaults.transaction,
    callbacks,
    defaults,
  };
}

function parseLinks(call: string, entry: BatchEntry, defaults: PushOptions): Links {
  if (!isChain(entry)) return [requestOf(call, entry, defaults)];
  const links = linksOf(entry);
  assertChainLength(call, links.length);
  if (links.length === 0) throw invalid(`${call}: chain must be an array of at least one job.`);
  parseArgument(call, CHAIN_ENTRY, entry);
  return requestsOfChain(`${call}.chain`, links, defaults) as [PushRequest, ...PushRequest[]];
}

function linksOf({ chain }: ChainEntry): readonly PushEntry[] {
  return Array.isArray(chain) ? chain : [];
}

function countJobs(entries: readonly unknown[]): number {
  return entries.reduce((sum: number, entry) => sum + (isChain(entry) ? linksOf(entry).length : 1), 0);
}

/** A job may have a property named `chain` too. */
function isChain(entry: unknown): entry is ChainEntry {
  return (
    typeof entry === 'object' && entry !== null && 'chain' in entry && !('handle' in entry) && !isJob(entry)
  );
}

const NODE_OPTIONS = knownOptions(['after', 'runAnyway', ...OPTION_NAMES], {
  adviceFor,
  unlisted: ['job', ...SINGLE_JOB_OPTIONS],
});

interface FlowNode {
  readonly name: string;
  readonly entry: BatchEntry;
  readonly after: readonly string[];
  readonly runAnyway: boolean;
}

/** The dependencies are counted after each job, because all jobs may share one long list. */
function parseNodes(entries: Readonly<Record<string, FlowEntry>>): Map<string, FlowNode> {
  const nodes = new Map<string, FlowNode>();
  let dependencies = 0;
  for (const [name, entry] of Object.entries(entries)) {
    const node = parseNode(name, entry);
    nodes.set(name, node);
    dependencies += node.after.length;
    if (dependencies <= MAX_DEPENDENCIES) continue;
    throw invalid(
      `flow(): a flow can have at most ${MAX_DEPENDENCIES} dependencies, but this one has more. Put one job between ` +
        'two groups of jobs, so that each needs only one dependency.',
    );
  }
  return nodes;
}

function parseNode(name: string, given: FlowEntry): FlowNode {
  parseArgument('flow(): the name of a job', LABEL, name);
  if (!isChain(given) && !hasOptions(given)) return { name, entry: given, after: [], runAnyway: false };
  const { after: _, runAnyway: __, ...entry } = given as (JobEntry | ChainEntry) & FlowDependencies;
  if (!isChain(entry)) parseArgument(`flow().${name}`, NODE_OPTIONS, entry);
  const { after, runAnyway } = parseArgument(`flow().${name}`, DEPENDENCIES, given);
  return { name, entry, after: [...new Set(after)], runAnyway };
}

/** Sorts the jobs so that each follows its dependencies. Rejects unknown names and cycles. */
function inDependencyOrder(nodes: ReadonlyMap<string, FlowNode>): FlowNode[] {
  const all = [...nodes.values()];
  const dependents = new Map(all.map(({ name }) => [name, [] as FlowNode[]]));
  for (const node of all) {
    for (const name of node.after) {
      if (dependents.get(name)?.push(node) !== undefined) continue;
      const suggestion = didYouMean(name, [...nodes.keys()].slice(0, 100));
      throw invalid(
        `flow().${node.name}: after names "${name}", which is not a job of this flow.${suggestion}`,
      );
    }
  }
  const missing = new Map(all.map(({ name, after }) => [name, after.length]));
  const sorted = all.filter(({ after }) => after.length === 0);
  // The list grows while it is read.
  for (const { name } of sorted) {
    for (const dependent of dependents.get(name) ?? []) {
      const left = (missing.get(dependent.name) ?? 0) - 1;
      missing.set(dependent.name, left);
      if (left === 0) sorted.push(dependent);
    }
  }
  if (sorted.length === all.length) return sorted;
  const isUnsorted = (name: string): boolean => missing.get(name) !== 0;
  const path = new Set<string>();
  let name = [...nodes.keys()].find(isUnsorted) as string;
  for (; !path.has(name); name = nodes.get(name)?.after.find(isUnsorted) as string) path.add(name);
  const cycle = [...[...path].slice([...path].indexOf(name)), name];
  throw invalid(
    `flow(): these jobs wait for each other: ${cycle.slice(0, 20).join(' after ')}. Remove one of the dependencies.`,
  );
}

function invalid(message: string): Error {
  return new InvalidQueueArgumentException(message);
}
