// The jobs of a call that has a unique key.
import {
  encodeEnvelope,
  InvalidQueueArgumentException,
  type JobBody,
  type NewJob,
  settingOf,
  type StateCheck,
  type StateWrite,
  UnserializableJobException,
} from '../../contract/index.js';
import { clashes, keyClash, type OnDuplicate, type QueueConnection } from '../../queue/index.js';
import { type Hold, type JobTemplate, MAX_TEMPLATE_BYTES, newJobOf } from '../../state/index.js';
import type { Tracker } from '../tracking/index.js';
import { holderOf, type Holders } from './holders.js';
import type { Intents } from './intents.js';
import { keyRecordIdOf, type Offer } from './key-record.js';
import type { KeyOutcome, NextJobs } from './next-jobs.js';
import { needsPlace, placedMessageOf } from './placing.js';

export interface KeyParts {
  readonly connection: QueueConnection;
  readonly tracker: Tracker;
  readonly holders: Holders;
  readonly nextJobs: NextJobs;
  readonly intents: Intents;
}

export interface KeyedEntry {
  readonly job: NewJob;
  readonly index: number;
  readonly key: string | null;
  readonly onDuplicate: OnDuplicate;
  /** The job gets its key through the key's record, where it can wait. */
  isOffered: boolean;
  /** It must keep its place in an ordered group if it waits for its key. See placing.ts. */
  readonly isOrdered: boolean;
  /** An ordered replacement is always placed. For any other entry, each try decides that again. */
  isPlaced: boolean;
  /**
   * The backend's holder is looked up before the insert. In an ordered group, the insert would store the later jobs without this one.
   * In a large call that has had conflicts, this keeps the duplicates out of the commit.
   */
  asksBackendFirst: boolean;
  /** An earlier entry that replaces the key's job. This entry is its duplicate. */
  readonly duplicateOf: KeyedEntry | undefined;
  /** What the commit of this try depends on. It is null if the entry must wait for the next try. */
  conditions: { readonly holds: Hold[]; readonly checks: StateCheck[]; creates?: StateWrite[] } | null;
  /** How often the backend had its key, but no job was found with it. */
  misses: number;
  outcome?: KeyOutcome | undefined;
}

/** `policies` has the `onDuplicate` of each job. It defaults to `drop`. */
export function keyedEntriesOf(
  { connection, holders, nextJobs }: KeyParts,
  jobs: readonly NewJob[],
  policies: readonly OnDuplicate[],
  transaction: unknown,
): KeyedEntry[] {
  // Once a key has a job in its record, the later entries with that key must see that job.
  const inRecord = new Set<string | null>();
  const replacements = new Map<string | null, KeyedEntry>();
  const isStaged = connection.staging?.takes(jobs, transaction) === true;
  // Between separate requests, a duplicate of a placed job would be accepted. A replacement is accepted anyway.
  const isAtomic =
    connection.hasStateStore &&
    (transaction !== undefined || nextJobs.records.client.commits.backend !== null);
  const canPlace = (job: NewJob, replaces: boolean): boolean =>
    !isStaged && (replaces || isAtomic) && needsPlace(connection, job);
  return jobs.map((job, index): KeyedEntry => {
    const [key, onDuplicate] = [keyRecordIdOf(job), policies[index] ?? 'drop'];
    const needsRecord =
      key !== null && (holders.areInStateStore || inRecord.has(key) || hasSteps({ job, key }));
    const replaces = onDuplicate === 'replace';
    const isOrdered = !needsRecord && canPlace(job, replaces);
    const isPlaced = replaces && isOrdered;
    const isOffered = replaces ? !isPlaced : needsRecord && transaction === undefined;
    const duplicateOf = replaces ? undefined : replacements.get(key);
    const entry = {
      job,
      index,
      key,
      onDuplicate,
      isOffered,
      isOrdered,
      isPlaced,
      asksBackendFirst: isOrdered && index < jobs.length - 1,
      duplicateOf,
      conditions: null,
      misses: 0,
    };
    if (isOffered) inRecord.add(key);
    if (replaces) replacements.set(key, entry);
    return entry;
  });
}

/** Returns the error with which a call is rejected before anything is stored. */
export function keyedPushProblemOf(
  { connection, holders, intents }: KeyParts,
  entries: readonly KeyedEntry[],
  transaction: unknown,
): Error | null {
  const has = (policy: OnDuplicate): boolean => entries.some(({ onDuplicate }) => onDuplicate === policy);
  const isStaged = connection.staging?.takes(holders.areInStateStore ? [] : entries.map(jobOf), transaction);
  if (has('join') && isStaged) {
    return new InvalidQueueArgumentException(
      "onDuplicate: 'join' cannot go through the outbox, which cannot look up the job that has the key. Nothing was stored. " +
        'Push the job after the commit.',
    );
  }
  if (has('replace') && transaction !== undefined && !intents.arePossible) {
    return new InvalidQueueArgumentException(
      `onDuplicate: 'replace' needs the state store in the transaction's database, but that of ${connection.description} ` +
        `is not. Nothing was stored. Set ${settingOf(connection.backend, 'stateStore')} to the SQL connection of that ` +
        'database, or push after the commit.',
    );
  }
  const clash = clashWithin(entries);
  if (clash !== null) return clash;
  if (entries.some(hasSteps)) holders.assertFindable('A uniqueKey on a job with steps');
  const waiting = entries.filter(
    (each) => each.onDuplicate === 'replace' || (each.key && holders.areInStateStore),
  );
  if (waiting.length === 0) return null;
  return sizeProblemOf(waiting.map(jobOf)) ?? connection.backend.checkJobs?.(waiting.map(jobOf)) ?? null;
}

function clashWithin(entries: readonly KeyedEntry[]): Error | null {
  const firsts = new Map<string, KeyedEntry>();
  for (const entry of entries) {
    if (entry.key === null) continue;
    const first = firsts.get(entry.key);
    if (first === undefined) firsts.set(entry.key, entry);
    else if (clashes(bodyOf(entry), bodyOf(first)))
      return keyClash(bodyOf(entry), bodyOf(first), entry.job.queue);
  }
  return null;
}

export function bodyOf({ job }: Pick<KeyedEntry, 'job'>): JobBody {
  return JSON.parse(job.body) as JobBody;
}

/** The search saves other jobs the parsing. */
export function hasSteps({ job: { body }, key }: Pick<KeyedEntry, 'job' | 'key'>): boolean {
  return key !== null && body.includes('"steps":{') && (JSON.parse(body) as JobBody).steps !== undefined;
}

export function isReady({ outcome, conditions }: KeyedEntry): boolean {
  return outcome === undefined && conditions !== null;
}

/** If the backend has refused all that was sent, the rest of the call is not stored either. */
export function shareRefusal(sent: readonly KeyedEntry[], entries: readonly KeyedEntry[]): void {
  if (!sent.every(({ outcome }) => outcome?.status === 'refused')) return;
  for (const entry of entries) entry.outcome ??= sent[0]?.outcome;
}

/** For each entry that must wait for another with its key, that other entry. */
type Repeats = ReadonlyMap<KeyedEntry, KeyedEntry>;

/** Of the entries with one key, only the first and the placed ones go to the backend. */
export function repeatsAmong(entries: readonly KeyedEntry[]): Repeats {
  const firsts = new Map<string | null, KeyedEntry>();
  const repeats = new Map<KeyedEntry, KeyedEntry>();
  for (const entry of entries) {
    const first = firsts.get(entry.key);
    if (first !== undefined && !entry.isPlaced) repeats.set(entry, first);
    else if (entry.key !== null && !entry.isOffered) firsts.set(entry.key, entry);
  }
  return repeats;
}

/** Gives an outcome to each repeat for which that follows from the outcome of the earlier entry. */
export function decideRepeats(repeats: Repeats): void {
  for (const [entry, first] of repeats) {
    const mayDiffer = first.outcome?.status === 'duplicate' && first.onDuplicate !== entry.onDuplicate;
    if (!entry.isOffered && !mayDiffer) entry.outcome ??= outcomeOfRepeating(first);
  }
}

export function outcomeOfRepeating({ job, outcome }: KeyedEntry): KeyOutcome | undefined {
  if (outcome?.status !== 'applied') return outcome;
  return { status: 'duplicate', holder: holderOf(bodyOf({ job })) };
}

/** Returns the entries that can go to their keys' records now. An entry must not overtake an earlier one with its key. */
export function readyOffersOf(entries: readonly KeyedEntry[], repeats: Repeats): KeyedEntry[] {
  const undecided = new Set(entries.filter((each) => !each.outcome && !each.isOffered).map(({ key }) => key));
  const mustWait = (entry: KeyedEntry) => repeats.has(entry) && undecided.has(entry.key);
  return entries.filter((entry) => entry.isOffered && isReady(entry) && !mustWait(entry));
}

export function jobOf({ job }: KeyedEntry): NewJob {
  return job;
}

export function offerOf({ job, key, onDuplicate }: KeyedEntry): Offer {
  return { key: key as string, template: trackedTemplateOf(job), onDuplicate };
}

/** Returns the job as its queue gets it. */
export function messageOf({ job, isPlaced }: KeyedEntry): NewJob {
  if (!isPlaced) return job;
  const { header, body } = newJobOf(trackedTemplateOf(job));
  return placedMessageOf({ ...job, header, body });
}

/** Returns the write that creates the status of a job that waits for its key. */
export function statusCreationOf({ tracker }: KeyParts, { job }: KeyedEntry): StateWrite {
  return tracker.records.creationOf(job.id, tracker.recordOf(newJobOf(trackedTemplateOf(job))));
}

/** A job that waits in a record needs a status, so that it can be cancelled and is not pushed again after it has run. */
function trackedTemplateOf({ queue, header, body, delaySeconds }: NewJob): JobTemplate {
  const fields = JSON.parse(body) as JobBody;
  if (fields.track !== undefined) return { queue, header, body: fields, delaySeconds };
  const tracked = encodeEnvelope({ ...fields, track: { isTemporary: true } }, header);
  return { queue, header: tracked.header, body: JSON.parse(tracked.body) as JobBody, delaySeconds };
}

export function sizeProblemOf(jobs: readonly NewJob[]): Error | null {
  const large = jobs.find(({ body }) => Buffer.byteLength(body) > MAX_TEMPLATE_BYTES);
  if (large === undefined) return null;
  return new UnserializableJobException(
    `Job ${(JSON.parse(large.body) as JobBody).class} has ${Buffer.byteLength(large.body)} bytes, but the limit for a job ` +
      `that waits for its unique key in the state store is ${MAX_TEMPLATE_BYTES}. Nothing was stored. Store large data ` +
      'elsewhere and pass a reference.',
  );
}
