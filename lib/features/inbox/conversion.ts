// Decides what becomes of one row. It does no I/O.
//
// | The row                                  | During its grace                        | Afterwards |
// | ---------------------------------------- | --------------------------------------- | ---------- |
// | is valid                                 | push                                    | push       |
// | has a name that this worker lacks        | stays free for a worker with the class  | fail       |
// | has arguments that do not fit the class  | postpone                                | fail       |
// | fits only into a less busy heap          | postpone                                | fail       |
// | is wrong in any other way                | fail                                    | fail       |
import {
  type FailureCause,
  forcedTracking,
  type InboxRow,
  InvalidQueueArgumentException,
  isName,
  JobReconstructionException,
  MAX_BODY_BYTES,
  MAX_DELAY_SECONDS,
  MAX_PRIORITY,
  METADATA,
  MIN_PRIORITY,
  type NewJob,
  parseArgument,
  QueueException,
  type RowOutcome,
  settingOf,
  UNIQUE_KEY,
} from '../../contract/index.js';
import { didYouMean } from '../../internal/near-miss.js';
import { errorName } from '../../jobs/arguments/custom-codecs.js';
import type { JobDefinition, JobRegistry } from '../../jobs/index.js';
import {
  type CheckedPush,
  checkPush,
  encodePush,
  failureOf,
  newId,
  type PushOptions,
  type QueueConnection,
} from '../../queue/index.js';
import { postponementSeconds } from '../../worker/delivery/postponements.js';
import { jobOfArgs, mayBeEncodedTwice, parseColumn } from './row-arguments.js';
import { describeNeed, heapRoomFor } from './row-memory.js';

const MAX_NAME_LENGTH = 255;

export interface RowPush {
  readonly row: InboxRow;
  readonly action: 'push';
  readonly connection: QueueConnection;
  readonly push: CheckedPush;
  readonly job: NewJob;
  readonly onDuplicate: 'drop' | 'replace';
}

export type Conversion = RowPush | (Exclude<RowOutcome, { action: 'push' }> & { readonly error: Error });

export interface ConversionRules {
  /** The name of the connection that has the inbox, and so the failed rows. */
  readonly holder: string;
  readonly registry: JobRegistry;
  readonly graceMs: number;
  /** Throws if the inbox cannot reach the job's connection. */
  connectionOf(definition: JobDefinition): QueueConnection;
  warnOnce(message: string): void;
}

export function convertRow(row: InboxRow, transaction: unknown, rules: ConversionRules): Conversion {
  const definition = rules.registry.find(row.columns.name);
  const graceFrom = row.graceFrom ?? row.now;
  const graceLeftMs = graceFrom + rules.graceMs - row.now;
  if (definition === null) {
    const error = unknownName(row, rules.registry);
    if (graceLeftMs <= 0) return failedRow(row, null, error, 'unknown-class');
    return { row, action: 'postpone', error, graceFrom, retryInMs: null };
  }
  const postponed = (error: Error): Conversion => ({
    row,
    action: 'postpone',
    error,
    graceFrom,
    retryInMs: Math.min(graceLeftMs, Math.ceil(postponementSeconds((row.now - graceFrom) / 1_000) * 1_000)),
  });
  const room = heapRoomFor(row);
  if (room !== 'enough') {
    const error = invalid(
      `${describeNeed(row)}. Split the data over several rows, or pass a reference to it. Or raise --max-old-space-size, and ` +
        'retry the row if it has failed.',
    );
    return room === 'busy' && graceLeftMs > 0 ? postponed(error) : failedRow(row, definition, error);
  }
  try {
    const connection = rules.connectionOf(definition);
    const onDuplicate = onDuplicateOf(row);
    const push = pushOf(row, definition, connection, {
      transaction,
      ...(onDuplicate === 'replace' && { track: forcedTracking(undefined) }),
    });
    if (onDuplicate === 'replace') assertReplaceable(push, connection);
    return { row, action: 'push', connection, push, job: encodePush(push, null), onDuplicate };
  } catch (thrown) {
    const error = thrown instanceof QueueException ? thrown : thrownByJob(thrown);
    const mayFitLater = error instanceof JobReconstructionException && graceLeftMs > 0;
    return mayFitLater ? postponed(error) : failedRow(row, definition, error);
  }
}

export function failedRow(
  row: InboxRow,
  definition: JobDefinition | null,
  reason: Error,
  cause: FailureCause = 'fatal',
): Conversion {
  const name = definition?.name ?? shownNameOf(row);
  const job = { id: newId(), class: name, queue: queueOfRow(row, definition) };
  // The failed job of an oversized row has its id and its name only here, where the backend reads them.
  const message = `${reason.message} This was row ${row.id} of the inbox, for ${name}.`;
  const error =
    reason instanceof JobReconstructionException
      ? new JobReconstructionException(reason.reason, message)
      : new InvalidQueueArgumentException(message);
  return { row, action: 'fail', job, error, failure: failureOf(error, cause) };
}

export function queueOfRow({ columns: { queue } }: InboxRow, definition: JobDefinition | null): string {
  return isName(queue) ? queue : (definition?.queue ?? 'default');
}

/** A producer that swaps two columns puts its arguments into the name. */
export function shownNameOf({ columns: { name } }: InboxRow): string {
  return name.length <= MAX_NAME_LENGTH && /^[^"{[\p{C}]+$/u.test(name) ? name : '(invalid name)';
}

function pushOf(
  row: InboxRow,
  definition: JobDefinition,
  connection: QueueConnection,
  given: PushOptions,
): CheckedPush {
  if (definition.origin === 'listener')
    throw invalid('name belongs to a queued event listener. Push a job that emits the event instead.');
  if (row.bytes > MAX_BODY_BYTES)
    throw invalid(
      `args has ${row.bytes} bytes, but the limit is ${MAX_BODY_BYTES}. Pass a reference to large data.`,
    );
  const options = { ...given, ...optionsOf(row) };
  if (options.queue !== undefined && connection.stagingQueues.has(options.queue))
    throw invalid('queue is the name of an outbox. Name the queue in which the job should run.');
  const job = jobOfArgs(definition, row.columns.args);
  if (mayBeEncodedTwice(definition, job)) {
    connection.warnOnce(
      `A row of the inbox for ${definition.name} has args that look encoded twice, so the job's data is a string that holds ` +
        'JSON. The job runs with that string. Encode args only once. If a string is intended, say so in a schema for the job.',
    );
  }
  return asOfInsert(row, checkPush({ job, definition, options, call: 'push()' }, connection));
}

/** The wait in the inbox counts towards the job's age and expiry, as a wait in its queue would. */
function asOfInsert({ now, insertedAt, columns: { runAt } }: InboxRow, push: CheckedPush): CheckedPush {
  const ageMs = insertedAt > 0 ? Math.max(0, now - insertedAt) : 0;
  const overdueMs = runAt === null ? ageMs : Math.min(ageMs, Math.max(0, now - runAt * 1_000));
  return {
    ...push,
    pushedAt: new Date(Date.now() - ageMs).toISOString(),
    dueAt: push.dueAt === undefined ? undefined : Math.max(0, Math.ceil(push.dueAt - overdueMs)),
  };
}

function optionsOf({ columns, now }: InboxRow): PushOptions {
  const { queue, runAt, priority, uniqueKey, metadata } = columns;
  const options: { -readonly [Name in keyof PushOptions]: PushOptions[Name] } = {};
  if (queue !== null) options.queue = queueOf(queue);
  if (runAt !== null) options.delaySeconds = Math.min(Math.max(0, runAt - now / 1_000), MAX_DELAY_SECONDS);
  if (priority !== null) options.priority = priorityOf(priority);
  if (uniqueKey !== null) options.uniqueKey = parseArgument('unique_key', UNIQUE_KEY, uniqueKey);
  if (metadata !== null) options.metadata = metadataOf(metadata);
  return options;
}

function onDuplicateOf({ columns: { onDuplicate } }: InboxRow): RowPush['onDuplicate'] {
  if (onDuplicate === null) return 'drop';
  if (onDuplicate === 'drop' || onDuplicate === 'replace') return onDuplicate;
  throw invalid("on_duplicate must be null, 'drop' or 'replace'.");
}

/** The errors of a push would advise an option, or a push after the commit. Neither helps the author of a row. */
function assertReplaceable({ uniqueKey }: CheckedPush, connection: QueueConnection): void {
  const subject = "on_duplicate is 'replace', which needs";
  if (uniqueKey === null)
    throw invalid(`${subject} a unique key. Set unique_key, or give the job a uniqueKey() method.`);
  if (connection.stateJoinsTransaction) return;
  const { backend, settings, description, hasStateStore } = connection;
  throw invalid(
    `${subject} the state store in the inbox's database, but ${description} has ${hasStateStore ? 'it elsewhere' : 'none'}. ` +
      `Set ${settingOf(backend, 'stateStore', settings.outbox ?? true)}, and retry the row.`,
  );
}

/** The errors of the push options would quote the value, both here and for the priority. */
function queueOf(text: string): string {
  if (isName(text)) return text;
  throw invalid('queue must be null, or a name of 1 to 80 letters, digits, "_" or "-".');
}

function priorityOf(text: string): number {
  const priority = Number(text);
  if (/^-?\d+$/.test(text) && priority >= MIN_PRIORITY && priority <= MAX_PRIORITY) return priority;
  throw invalid(`priority must be null, or an integer from ${MIN_PRIORITY} to ${MAX_PRIORITY}.`);
}

function metadataOf(text: string): Readonly<Record<string, string>> {
  const metadata = parseArgument('metadata', METADATA, parseColumn('metadata', text) ?? {});
  if (Object.hasOwn(metadata, 'bullmq'))
    throw invalid('metadata.bullmq is reserved for the BullMQ classes. Use another key.');
  return metadata;
}

function invalid(message: string): Error {
  return new InvalidQueueArgumentException(message);
}

function unknownName(row: InboxRow, registry: JobRegistry): Error {
  return new JobReconstructionException(
    'unknown-class',
    `name matches no job that this worker registers.${didYouMean(shownNameOf(row), registry.names() ?? [])} Correct the ` +
      "name, or add the class to provideJobs(…) or @JobHandler(…). If another service runs the job, set the row's queue.",
  );
}

/** The application's error is neither quoted nor kept as a cause, because it may contain a value. */
function thrownByJob(thrown: unknown): Error {
  return new JobReconstructionException(
    'constructor-threw',
    `args made the job's constructor, group function or uniqueKey() throw ${errorName(thrown)}. Check the fields that they read.`,
  );
}
