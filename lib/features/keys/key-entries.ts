// The jobs of a call that has a unique key.
import {
  encodeEnvelope,
  InvalidQueueArgumentException,
  type JobBody,
  type NewJob,
  settingOf,
  type StateCheck,
  UnserializableJobException,
} from '../../contract/index.js';
import type { OnDuplicate, QueueConnection } from '../../queue/index.js';
import { type Hold, type JobTemplate, MAX_TEMPLATE_BYTES } from '../../state/index.js';
import type { Tracker } from '../tracking/index.js';
import { holderOf, type Holders } from './holders.js';
import type { Intents } from './intents.js';
import { keyOf, type Offer } from './key-record.js';
import type { KeyOutcome, NextJobs } from './next-jobs.js';

export interface KeyParts {
  readonly connection: QueueConnection;
  readonly tracker: Tracker;
  readonly holders: Holders;
  readonly nextJobs: NextJobs;
  readonly intents: Intents;
}

export interface Entry {
  readonly job: NewJob;
  readonly index: number;
  readonly key: string | null;
  readonly onDuplicate: OnDuplicate;
  /** The job gets its key through the key's record, where it can wait. */
  isOffered: boolean;
  /** What the commit of this try depends on. It is null if the entry must wait for the next try. */
  conditions: { readonly holds: Hold[]; readonly checks: StateCheck[] } | null;
  /** The backend had its key, but no job was found with it. */
  hasMissedHolder?: true;
  outcome?: KeyOutcome | undefined;
}

/** `policies` has the `onDuplicate` of each job. It defaults to `drop`. */
export function entriesOf(
  { holders }: KeyParts,
  jobs: readonly NewJob[],
  policies: readonly OnDuplicate[],
  transaction: unknown,
): Entry[] {
  // Once a key has a job in its record, the later entries with that key must see that job.
  const inRecord = new Set<string | null>();
  return jobs.map((job, index): Entry => {
    const [key, onDuplicate] = [keyOf(job), policies[index] ?? 'drop'];
    const needsRecord =
      key !== null && (holders.areInStateStore || inRecord.has(key) || hasSteps({ job, key }));
    const isOffered = onDuplicate === 'replace' || (needsRecord && transaction === undefined);
    if (isOffered) inRecord.add(key);
    return { job, index, key, onDuplicate, isOffered, conditions: null };
  });
}

/** Returns the error with which a call is rejected before anything is stored. */
export function problemOf(
  { connection, holders, intents }: KeyParts,
  entries: readonly Entry[],
  transaction: unknown,
): Error | null {
  const has = (policy: OnDuplicate): boolean => entries.some(({ onDuplicate }) => onDuplicate === policy);
  const isStaged = connection.staging?.takes(holders.areInStateStore ? [] : entries.map(jobOf), transaction);
  if (has('join') && isStaged) {
    return new InvalidQueueArgumentException(
      "onDuplicate: 'join' cannot go through the outbox, which does not know who has the key. Nothing was stored. " +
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
  if (entries.some(hasSteps)) holders.assertFindable('A uniqueKey on a job with steps');
  const waiting = entries.filter(
    (each) => each.onDuplicate === 'replace' || (each.key && holders.areInStateStore),
  );
  if (waiting.length === 0) return null;
  return sizeProblemOf(waiting.map(jobOf)) ?? connection.backend.checkJobs?.(waiting.map(jobOf)) ?? null;
}

/** The search saves other jobs the parsing. */
function hasSteps({ job: { body }, key }: Pick<Entry, 'job' | 'key'>): boolean {
  return key !== null && body.includes('"steps":{') && (JSON.parse(body) as JobBody).steps !== undefined;
}

/** Returns the outcome of an entry that repeats the key of an earlier one, if that follows from the earlier one's. */
export function repeatOf({ onDuplicate }: Entry, first: Entry | undefined): KeyOutcome | undefined {
  const outcome = first?.outcome;
  if (first && outcome?.status === 'applied')
    return { status: 'duplicate', holder: holderOf(JSON.parse(first.job.body) as JobBody) };
  return outcome?.status !== 'duplicate' || onDuplicate === first?.onDuplicate ? outcome : undefined;
}

export function jobOf({ job }: Entry): NewJob {
  return job;
}

export function offerOf({ job, key, onDuplicate }: Entry): Offer {
  return { key: key as string, template: trackedTemplateOf(job), onDuplicate };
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
