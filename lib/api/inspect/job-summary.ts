// A job as it may be shown, wherever it is stored. Filters see only this form, so they cannot reveal a secret.
import { createHash } from 'node:crypto';
import * as v from 'valibot';
import {
  ENCRYPTED,
  type JobBody,
  type JobRun,
  type StoredFailedJob,
  type StoredJob,
  type WireObject,
} from '../../contract/index.js';
import { isLocked, openArguments } from '../../encryption/index.js';
import { unwrapped } from '../../features/outbox/index.js';
import {
  type JobRecord,
  type JobStatus,
  lastStartOf,
  stateIn,
  type StatusView,
  type TrackedJobState,
} from '../../features/tracking/index.js';
import { CAUSE, reasonsOf } from '../../internal/format.js';
import {
  hideUsualNames,
  type JobDefinition,
  mayHaveSecrets,
  NO_MARKS,
  type Redact,
  redactArguments,
  Secrets,
  UNREDACTED,
} from '../../jobs/index.js';
import { displayed, jobIn, type QueueConnection } from '../../queue/index.js';

/**
 * A job for display, tracked or not. The values of its sensitive arguments are redacted everywhere.
 *
 * @publicApi
 */
export interface JobSummary {
  readonly id: string;
  /** Null if the stored job cannot be decoded. */
  readonly name: string | null;
  readonly queue: string;
  readonly state: TrackedJobState;
  /** How many attempts have started. */
  readonly attempts: number;
  readonly group: string | null;
  readonly metadata: Readonly<Record<string, string>>;
  /** Null if they were not kept, or if the job's class is unknown and `showArgs` is off. */
  readonly args: WireObject | null;
  readonly error: JobStatus['error'];
  readonly pushedAt: Date | null;
  /** When a delayed job becomes ready. */
  readonly runAt: Date | null;
  readonly finishedAt: Date | null;
  /** A search sets it for a job that is parked between its steps, and says what the job waits for. */
  readonly parkedFor?: string;
  /** The current or latest run. It is absent if the job has not started, or if the run was not recorded. */
  readonly lastRun?: JobRun;
}

const BULLMQ_LABEL = v.pipe(
  v.string(),
  v.parseJson(),
  v.object({ name: v.string(), id: v.optional(v.string()) }),
);

/** The values that PostgreSQL, MySQL, MongoDB and Zod quote in their messages. */
const QUOTED_VALUE =
  /(invalid input [\w ."]{1,80}: |Duplicate entry |Incorrect \w+ value: |dup key: |', received )(?:".*"|'.*?'(?!\w)|\{.*\})/g;
/** A word that has a digit or an `@`. */
const VARYING_WORD = /(?<![\w@+-]\.?)(?:[a-z_+-]\.?)*[\d@](?:\.?[\w@+-])*/gi;
/** Words whose digits name a cause: statuses, error codes, constraints and fields. */
const STABLE_WORDS: readonly (readonly [word: RegExp, before: RegExp])[] = [
  [/^[45]\d\d$/, /(^|status|code|http|smtp|error|with|responded|returned|answered)\W*$/i],
  [/^(P[1-6]0\d\d|ORA-\d+)$/, /(^|code|error|prisma|with|[([])\W*$/i],
  [/^[\w-]{2,6}$/, /(error ?code|errno|sqlstate|(^|[(.] ?)code:)\W*$/i],
  [/^[\da-f]{8}$/, /encrypted with the key $/],
  [/^[a-z]/i, /(constraint:?|\* for key) ["'`]$/i],
  [/^[a-z_.]+\d{1,3}[a-z_.]*$/i, /(field|column|argument|relation|fields: [^)]*) ?["'`]$/i],
];
const MAX_REASON_LENGTH = 400;

/** Returns the error and its causes without what usually differs between jobs: numbers, ids and email addresses. */
export function errorPatternOf({ error }: Pick<JobSummary, 'error'>): string {
  const patterns = reasonsOf((error?.message ?? '').replace(QUOTED_VALUE, '$1*')).map((line) => {
    const mask = (word: string, at: number): string =>
      STABLE_WORDS.some(([shape, before]) => shape.test(word) && before.test(line.slice(0, at))) ? word : '*';
    return line
      .slice(0, 2 * MAX_REASON_LENGTH)
      .replace(VARYING_WORD, mask)
      .slice(0, MAX_REASON_LENGTH);
  });
  return `${error?.name}: ${[...new Set(patterns)].join(CAUSE).toWellFormed()}`;
}

export function signatureOf(job: Pick<JobSummary, 'name' | 'error'>): string {
  return createHash('sha256')
    .update(`${job.name}\n${errorPatternOf(job)}`)
    .digest('hex')
    .slice(0, 12);
}

/**
 * Returns null unless the BullMQ classes added the job, which have no sensitive arguments. A native job can inherit the
 * metadata of such a job, so the name in it must match.
 */
export function bullMqIdOf({ id, name, metadata }: JobSummary): string | null {
  const { success, output } = v.safeParse(BULLMQ_LABEL, metadata['bullmq']);
  return success && (output.name || 'unnamed') === name ? (output.id ?? id) : null;
}

/** What a process needs to show a job: its classes and its keys. */
export type Viewer = Pick<QueueConnection, 'registry' | 'keyring'>;

/** Turns stored jobs and records into summaries. */
export class Summarizer {
  constructor(
    private readonly viewer: Viewer,
    private readonly showArgs = false,
    private readonly needsArgs = true,
  ) {}

  ofStored(stored: StoredJob | StoredFailedJob): JobSummary {
    const job = jobIn(unwrapped(stored));
    const summary = { ...fieldsOf(stored.id, stored.queue, job?.body), attempts: job?.attempts ?? 0 };
    if ('failure' in stored) {
      const error = { name: stored.failure.error, message: stored.failure.message };
      return this.#redacted({
        ...summary,
        state: 'failed',
        error,
        finishedAt: stored.failedAt,
        ...(stored.run && { lastRun: stored.run }),
      });
    }
    if (stored.state === 'reserved') return this.#redacted({ ...summary, state: 'running' });
    return this.#redacted({ ...summary, attempts: job?.header.attempts ?? 0, runAt: stored.dueAt });
  }

  /** For a job that waits in a record of the state store. */
  ofBody(queue: string, body: JobBody, runAt: Date | null): JobSummary {
    return this.#redacted({ ...fieldsOf(body.id, queue, body), runAt });
  }

  ofRecord(id: string, record: JobRecord, view: StatusView): JobSummary {
    const { name, queue, attempts, finishedAt } = record;
    const lastRun = lastRunIn(view);
    return this.#redacted({
      id,
      name,
      queue,
      state: stateIn(view) ?? record.state,
      attempts,
      group: record.group ?? null,
      metadata: record.metadata ?? {},
      args: record.args ?? null,
      error: record.error ?? null,
      pushedAt: new Date(record.pushedAt),
      runAt: null,
      finishedAt: finishedAt === undefined ? null : new Date(finishedAt),
      ...(lastRun && { lastRun }),
    });
  }

  /** The worker has redacted what it stored. But it has left the usual names, and an argument may have been marked since then. */
  redactorOf(name: string | null, args: WireObject | null | undefined): Redact {
    const { registry, keyring } = this.viewer;
    const definition = registry?.().find(name ?? '');
    if (!args || (!definition && this.showArgs)) return UNREDACTED;
    return Secrets.of(definition ?? NO_MARKS, openArguments(keyring, args)).forDisplay;
  }

  #redacted(job: JobSummary): JobSummary {
    const { group, error } = job;
    const metadata = hideUsualNames(job.metadata);
    if (job.args === null) return { ...job, metadata };
    const { registry, keyring } = this.viewer;
    const definition = registry?.().find(job.name ?? '');
    const args = openArguments(keyring, job.args);
    if (!definition && this.showArgs) return { ...job, args };
    const redact = Secrets.of(definition ?? NO_MARKS, args).forDisplay;
    // Without the key, nothing tells whether the group is one of the secrets.
    const isGroupLocked = definition && isLocked(args) && mayHaveSecrets(definition.args, args);
    return {
      ...job,
      group: group && (isGroupLocked ? ENCRYPTED : redact(group)),
      metadata: displayed(metadata, redact) as JobSummary['metadata'],
      error: error && { name: redact(error.name), message: redact(error.message) },
      args: this.needsArgs ? (displayed(shownArguments(job, definition, args), redact) as WireObject) : null,
    };
  }
}

/** Returns null if this process cannot tell which arguments are sensitive. */
function shownArguments(
  job: JobSummary,
  definition: JobDefinition | null | undefined,
  args: WireObject,
): object | null {
  if (definition) return redactArguments(definition, args);
  return bullMqIdOf(job) === null ? null : hideUsualNames(args);
}

export function lastRunIn(view: StatusView): JobRun | undefined {
  const start = view.value && lastStartOf(view.value);
  if (!start?.worker) return undefined;
  const { worker, appVersion, startedAt, finishedAt } = start;
  const until = stateIn(view) === 'running' ? new Date() : finishedAt;
  const durationMs = until && Math.max(0, until.getTime() - startedAt.getTime());
  return { worker, appVersion, durationMs };
}

/** The summary of a waiting job, before redaction. */
export function fieldsOf(id: string, queue: string, body?: JobBody): JobSummary {
  return {
    id,
    name: body?.class ?? null,
    queue,
    state: 'waiting',
    attempts: 0,
    group: body?.group ?? null,
    metadata: body?.metadata ?? {},
    args: body?.args ?? null,
    error: null,
    pushedAt: body ? new Date(body.pushedAt) : null,
    runAt: null,
    finishedAt: null,
  };
}
