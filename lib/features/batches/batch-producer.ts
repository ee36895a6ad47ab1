import {
  BatchClosedException,
  failedWrite,
  InvalidQueueArgumentException,
  isRejection,
  type JobBody,
  type Membership,
  type NewJob,
  OutcomeUnknown,
  PushManyException,
  QueueServerException,
  settingOf,
  type StateWrite,
  type StoreOutcome,
  UnknownBatchException,
} from '../../contract/index.js';
import {
  assertChain,
  assertFitsRecord,
  assertSameTransaction,
  type CheckedPush,
  encodeAll,
  encodePush,
  hasTransaction,
  inParts,
  inTransaction,
  newId,
  type PushSpans,
  type QueueConnection,
  templateOf,
} from '../../queue/index.js';
import { assertWritten, dueAtTime, type JobTemplate } from '../../state/index.js';
import { type BatchRequest, MAX_MEMBERS, parseFlow, type Links } from './batch-options.js';
import {
  type BatchRecord,
  type Callback,
  deadlinesAfter,
  LONGEST_DEADLINE_SECONDS,
  memberIdOf,
  newFlowId,
} from './batch-record.js';
import type { BatchRecords, MemberReport } from './batch-records.js';
import { Batches } from './batches.js';
import { addedLabels, labelPages, type MemberLabel } from './member-labels.js';
import { chunkOf, type Dependent, FAILURE_RULES, MEMBER, MemberStates, type Tally } from './member-states.js';

/** One call of the backend stays below the limits of `pushMany()`. A character has at most three bytes. */
const PART = { maxCount: 5_000, maxSize: 2_500_000 };

type Pushes = readonly [CheckedPush, ...CheckedPush[]];

/** A member or a callback, encoded. */
interface Encoded<Key = number> {
  readonly key: Key;
  readonly pushes: Pushes;
  readonly job: NewJob;
}

/** The id of each member, or null for a duplicate. */
type MemberIds = (string | null)[];

/**
 * Creates a batch or a flow. Everything is validated and encoded before the first write.
 *
 * A member counts only once its job is stored, or has finished. A producer that dies in between therefore leaves no member
 * that the batch would wait for in vain.
 */
export async function createBatch(connection: QueueConnection, request: BatchRequest) {
  const { call, flow, transaction } = request;
  connection.state(call);
  const { records } = connection.feature(Batches);
  const heldIndexes = new Set(flow?.dependents.map(({ index }) => index));
  const checked = check(connection, [...request.members, ...request.callbacks.map(([, links]) => links)]);
  const id = flow === null ? newId() : newFlowId();
  // A held job has no status yet, so its id must lead to its flow.
  const all = checked.map(([first, ...later], index): Pushes => [
    heldIndexes.has(index) ? { ...first, id: memberIdOf(id, index) } : first,
    ...later,
  ]);
  const members = all.slice(0, request.members.length);
  const isHeld = (index: number): boolean => index >= members.length || heldIndexes.has(index);
  for (const [index, pushes] of all.entries()) {
    if (isHeld(index)) assertCanBeHeld(pushes[0]);
    else {
      assertSameTransaction(pushes[0].call, pushes[0].options, transaction);
      assertEndsInTime(pushes, request.deadlineSeconds);
    }
    if (flow !== null) assertNoUniqueKey(pushes[0]);
  }
  const join = transaction === undefined ? connection.transactions?.find() : undefined;
  const ids = await withSpans(connection, all, async (spans) => {
    const keyOf = (index: number) => request.callbacks[index - members.length]?.[0] ?? index;
    const jobs = encodeAll(call, all, (pushes, index) => {
      const batch = index >= members.length ? { id } : { id, index, name: flow?.names[index] };
      return encode(pushes, batch, spans, index, isHeld(index));
    });
    const encoded = all.map((pushes, index) => ({ key: keyOf(index), pushes, job: jobs[index] as NewJob }));
    const queued = encoded.filter((_, index) => !isHeld(index)) as Encoded[];
    const held = encoded.filter((_, index) => isHeld(index));
    const rejection = connection.backend.checkJobs?.(jobs);
    if (rejection) throw rejection;
    const creation = { connection, records, id, request, members, queued, held, spans };
    const write = async (chosen: unknown): Promise<readonly StoreOutcome[]> => {
      assertStorable(creation, chosen);
      const checking = connection.eviction.checkPush({ isStaged: chosen !== undefined });
      if (checking !== undefined) await checking;
      return chosen === undefined ? storeBatch(creation) : storeInTransaction(creation, chosen);
    };
    const outcomes = await (join?.(write) ?? write(transaction ?? undefined));
    // A flow's jobs without dependencies come first, so the places of the outcomes are those of the members.
    return { outcomes, result: idsOf(members, outcomes) };
  });
  return { id, ids };
}

function assertStorable({ connection, request, members }: Creation, transaction: unknown): void {
  for (const pushes of members) {
    if (pushes[0].uniqueKey === null || !connection.staging?.takes(pushes, transaction)) continue;
    throw new InvalidQueueArgumentException(
      `${pushes[0].call}: a member with a uniqueKey cannot go through the outbox, which cannot report a duplicate. ` +
        'Remove the key, or create the batch after the commit.',
    );
  }
  if (transaction === undefined || connection.stateJoinsTransaction) return;
  throw new InvalidQueueArgumentException(
    `${request.call}: the state store of ${connection.description} is not in the transaction's database. Set ` +
      `${settingOf(connection.backend, 'stateStore')} to the SQL connection of that database, or push one job in the ` +
      'transaction and let its handler create the batch.',
  );
}

export type TreeMember = Pick<Dependent, 'after' | 'onFailure'> & {
  id: string;
  name: string;
  request: Links[0];
};

export interface NewTree {
  readonly id: string;
  readonly batch: BatchRecord;
  readonly parts: readonly StateWrite[];
  /** The characters of all its jobs. */
  readonly size: number;
  /** The jobs without children, by their numbers and in the order of their pushes. */
  readonly leaves: ReadonlyMap<number, JobTemplate>;
}

/** Checks and encodes a tree of tracked jobs. */
export function prepareTree(connection: QueueConnection, id: string, tree: readonly TreeMember[]): NewTree {
  if (chunkOf(tree.length - 1) > 0)
    throw new InvalidQueueArgumentException('add(): a flow can have at most 20000 jobs. Split it.');
  const { records } = connection.feature(Batches);
  const dependents = tree.map((member, index) => ({ ...member, index, runAnyway: false }));
  const flow = { names: tree.map(({ name }) => name), dependents };
  const request = { ...parseFlow({}, { deadlineSeconds: LONGEST_DEADLINE_SECONDS }), flow };
  const held = dependents.map(({ index, name, ...member }) => {
    const pushes: Pushes = [
      { ...(connection.pusher.check([member.request])[0] as CheckedPush), id: member.id },
    ];
    const encoded = encodePush(pushes[0], null, [], { id, index, name });
    const job = member.after.length > 0 ? asParent(encoded) : encoded;
    assertEndsInTime(pushes, request.deadlineSeconds);
    // This throws for a job that a record or the backend cannot take.
    const template = { ...templateOf(pushes[0], connection.backend, job), delaySeconds: job.delaySeconds };
    return { key: index, pushes, job, template };
  });
  const members = held.map(({ pushes }) => pushes);
  const { batch, parts } = firstRecords({ connection, records, id, request, members, held }, []);
  const size = held.reduce((sum, { job }) => sum + job.body.length, 0);
  const leaves = levelByLevel(dependents)
    .filter(({ after }) => after.length === 0)
    .map(({ index }) => [index, held[index]?.template as JobTemplate] as const);
  return { id, batch, parts, size, leaves: new Map(leaves) };
}

/** As in BullMQ, a parent without a priority or a delay goes ahead of the waiting jobs, so that begun trees finish first. */
function asParent(job: NewJob): NewJob {
  return job.header.rank === 0 && job.delaySeconds === 0
    ? { ...job, header: { ...job.header, rank: 1 } }
    : job;
}

/** Returns the jobs of a tree from its root down, which is the order in which BullMQ adds them. */
export function levelByLevel<Member extends Pick<Dependent, 'after'>>(tree: readonly Member[]): Member[] {
  const members = tree.slice(-1);
  // The list grows while it is read.
  for (const { after } of members) members.push(...after.map((index) => tree[index] as Member));
  return members;
}

function cannotAddInTransaction(call: string): Error {
  return new InvalidQueueArgumentException(
    `${call}: add() cannot join a transaction. Call it after the commit, or pass every member to queue.batch().`,
  );
}

/** Adds members to a batch. Only one of its own jobs may add to a sealed batch, which cannot finish while that job runs. */
export async function addMembers(
  connection: QueueConnection,
  id: string,
  entries: readonly Links[],
  isOwnJob: boolean,
): Promise<MemberIds> {
  const members = check(connection, entries);
  for (const { call, options, definition } of members.flat()) {
    if ((definition.connection ?? connection.name) !== connection.name) {
      throw new InvalidQueueArgumentException(
        `${call}: job ${definition.name} belongs to the connection "${definition.connection}", but the batch is on ` +
          `"${connection.name}". Create a batch for each connection.`,
      );
    }
    if (hasTransaction(options)) throw cannotAddInTransaction(call);
  }
  connection.transactions?.assertCommitted('add()', id);
  const joining = members.find(([{ options }]) => options.transaction === undefined);
  const outside =
    joining && connection.transactions?.assertOutside(() => cannotAddInTransaction(joining[0].call));
  if (outside !== undefined) await outside;
  const batches = connection.feature(Batches);
  let first = 0;
  const batch = await batches.progress.update(id, (current) => {
    assertOpen(id, current, isOwnJob, members.length);
    for (const pushes of members) assertEndsInTime(pushes, current.deadlineSeconds);
    first = current.numbered;
    return { ...current, numbered: first + members.length };
  });
  if (batch === null) throw unknownBatch('add()');
  if (members.length === 0) return [];
  return withSpans(connection, members, async (spans) => {
    const jobs = encodeAll('add()', members, (pushes, place) =>
      encode(pushes, { id, index: first + place }, spans, place, false),
    );
    const encoded = members.map((pushes, at) => ({ key: first + at, pushes, job: jobs[at] as NewJob }));
    const labels = batches.records.parts(id, 'labels', batch);
    const labelling = [...addedLabels(first, labelsOf(members))].map(([key, page]) =>
      labels.client.write(labels.creationOf(key, page)),
    );
    // A member runs without its label.
    const [outcomes] = await Promise.all([push(connection, encoded, spans), Promise.allSettled(labelling)]);
    await batches.apply(id, reportsOf(encoded, outcomes)).catch((error: unknown) => {
      throw outcomes.some(mayBeStored) ? partlyStored('add()', error) : error;
    });
    if (outcomes.some((outcome) => 'error' in outcome))
      throw new PushManyException(
        encoded.map(({ job }) => job.id),
        outcomes,
      );
    return { outcomes, result: idsOf(members, outcomes) };
  });
}

export function unknownBatch(call: string): Error {
  return new UnknownBatchException(
    `${call}: no batch has this id. Check that it was created on this connection, that its transaction has ` +
      'committed, and that its retention has not ended.',
  );
}

interface Creation {
  readonly connection: QueueConnection;
  readonly records: BatchRecords;
  readonly id: string;
  readonly request: BatchRequest;
  readonly members: readonly Pushes[];
  readonly queued: readonly Encoded[];
  readonly held: readonly Encoded<number | Callback>[];
  readonly spans: PushSpans;
}

async function storeBatch(creation: Creation): Promise<readonly StoreOutcome[]> {
  const { connection, records, id, request, queued, spans } = creation;
  const batches = connection.feature(Batches);
  const { batch, parts } = firstRecords(creation, []);
  assertWritten(await Promise.all(parts.map((write) => records.client.write(write))));
  const created = await records.client.write(records.creationOf(id, batch));
  if (created.status === 'refused') throw created.error;
  let outcomes: readonly StoreOutcome[] = [];
  try {
    assertWritten([created]);
    outcomes = await push(connection, queued, spans);
    assertWritten(outcomes);
    if (queued.length > 0) await batches.apply(id, reportsOf(queued, outcomes));
    // The batch has usually sealed itself, but not if a number has no member, as after a duplicate.
    if (!request.open) await batches.progress.update(id, (current) => ({ ...current, sealed: true }));
    return outcomes;
  } catch (error) {
    // The caller gets no id and may try again, so the members that were stored should not run.
    const after = await batches.progress.update(id, abandoned).catch(() => undefined);
    const mayRun = outcomes.some(mayBeStored) || (after !== null && after?.reason !== 'not-stored');
    throw mayRun ? partlyStored(request.call, error) : error;
  }
}

function abandoned(batch: BatchRecord): BatchRecord {
  return batch.state === 'running'
    ? { ...batch, state: 'cancelled', reason: 'not-stored', callbacks: {} }
    : batch;
}

function mayBeStored({ status }: StoreOutcome): boolean {
  return status === 'applied' || status === 'unknown';
}

/** The error of one request may say that nothing was stored, which is not true of the call. */
function partlyStored(call: string, cause: unknown): unknown {
  if (!(cause instanceof QueueServerException) || cause instanceof OutcomeUnknown) return cause;
  const message = `${call}: a request failed (${cause.code}) after others had succeeded. Some of the jobs may run, so calling again can create duplicates.`;
  return new OutcomeUnknown(message, { cause });
}

/** A transaction can only create records, so they follow the jobs and already count them. */
async function storeInTransaction(
  creation: Creation,
  transaction: unknown,
): Promise<readonly StoreOutcome[]> {
  const { connection, records, id, request, members, queued, spans } = creation;
  const outcomes = await push(connection, queued, spans, transaction);
  // A rejection leaves the transaction usable. If the caller still commits it, the members that were stored must not run.
  const isAbandoned = outcomes.some(isRejection) && outcomes.some(mayBeStored);
  if (!isAbandoned) assertWritten(outcomes);
  const { batch, parts } = firstRecords(creation, reportsOf(queued, outcomes));
  const first = isAbandoned ? abandoned(batch) : { ...batch, sealed: !request.open };
  const writes = [...parts, records.creationOf(id, first)];
  for (const part of inParts(writes, { ...PART, sizeOf: ({ put }) => put?.value.length ?? 0 }))
    assertWritten(await records.client.store.write(part, { transaction }));
  assertWritten(outcomes);
  connection.transactions?.noteStored(transaction, [{ id }, ...members.flat()]);
  return outcomes;
}

/** Returns a new batch that has the held jobs and the `stored` members, and the writes that create its parts. */
function firstRecords(creation: Omit<Creation, 'queued' | 'spans'>, stored: readonly MemberReport[]) {
  const { records, id, request, members, held } = creation;
  const { flow, deadlineSeconds, retentionSeconds } = request;
  const tallies: Record<number, Tally> = {};
  const batch: BatchRecord = {
    kind: flow === null ? 'batch' : 'flow',
    name: request.name,
    state: 'running',
    reason: null,
    sealed: false,
    createdAt: 0,
    deadlineSeconds: deadlineSeconds ?? LONGEST_DEADLINE_SECONDS,
    ...deadlinesAfter(0, deadlineSeconds),
    retentionMs: retentionSeconds && Math.ceil(retentionSeconds * 1_000),
    finishedAt: null,
    numbered: members.length,
    sealsWhenFull: !request.open,
    tallies,
    callbacks: Object.fromEntries(request.callbacks.map(([name]) => [name, 'held'])),
  };
  // A held job gets its due time when it is released.
  const parts: StateWrite[] = held.map(({ key, job: { queue, header, body, delaySeconds } }) =>
    records
      .parts(id, 'held', batch)
      .creationOf(
        String(key),
        dueAtTime({ queue, header, body: JSON.parse(body) as JobBody, delaySeconds }, null),
      ),
  );
  const graph = flow?.dependents.map(
    ({ index, runAnyway, onFailure, after }) =>
      [index, onFailure ? FAILURE_RULES.indexOf(onFailure) + 2 : Number(runAnyway), ...after] as const,
  );
  if (graph !== undefined) parts.push(records.parts(id, 'graph', batch).creationOf('0', graph));
  for (const [key, page] of labelPages(0, labelsOf(members, flow?.names)))
    parts.push(records.parts(id, 'labels', batch).creationOf(key, page));
  const chunks = new Map<number, MemberStates>();
  const waiting = flow?.dependents.map(({ index }) => ({ index, state: MEMBER.held })) ?? [];
  for (const { index, state } of [...stored, ...waiting])
    chunks.getOrInsertComputed(chunkOf(index), (chunk) => new MemberStates(chunk)).set(index, state);
  for (const [chunk, states] of chunks) {
    const { value, tally } = states.encode();
    tallies[chunk] = tally;
    parts.push(records.parts(id, 'states', batch).creationOf(String(chunk), value));
  }
  return { batch, parts };
}

function check(connection: QueueConnection, entries: readonly Links[]): Pushes[] {
  const checked = connection.pusher.check(entries.flat());
  let start = 0;
  return entries.map(({ length }) => {
    const pushes = checked.slice(start, (start += length)) as [CheckedPush, ...CheckedPush[]];
    if (length > 1) assertChain(pushes);
    return pushes;
  });
}

/** One span covers the call, and its context is stored with the members and the callbacks. */
async function withSpans<Result>(
  { telemetry }: QueueConnection,
  entries: readonly Pushes[],
  store: (spans: PushSpans) => Promise<{ outcomes: readonly StoreOutcome[]; result: Result }>,
): Promise<Result> {
  const spans = telemetry.startPushMany(entries.map(([first]) => first));
  try {
    const { outcomes, result } = await store(spans);
    spans.end(
      undefined,
      entries.map((_, index) => outcomes[index] ?? { status: 'applied' }),
    );
    return result;
  } catch (error) {
    spans.end(error, error instanceof PushManyException ? error.outcomes : null);
    throw error;
  }
}

/** A held job may be pushed twice after a crash. It is tracked, so that it runs once. */
function encode(pushes: Pushes, batch: Membership, spans: PushSpans, place: number, isHeld: boolean): NewJob {
  const [first, ...later] = isHeld ? pushes.map((each) => ({ ...each, track: each.track ?? {} })) : pushes;
  const job = encodePush(first, spans.of(place), later, batch);
  assertFitsRecord(first, job, 'in a batch or flow');
  return job;
}

/** Stores jobs in parts, and stops after a part that fails. Errors are returned as outcomes. */
async function push(
  { pusher }: QueueConnection,
  members: readonly Encoded[],
  spans: PushSpans,
  transaction?: unknown,
) {
  const outcomes: StoreOutcome[] = [];
  let failure: Error | undefined;
  for (const part of inParts(members, { ...PART, sizeOf: ({ job }) => job.body.length })) {
    const error = failure;
    const stored: readonly StoreOutcome[] = error
      ? part.map(() => ({ status: 'refused', error }))
      : await pusher
          .storeEncoded(
            inTransaction(
              part.flatMap(({ pushes }) => pushes),
              transaction,
            ),
            part.map(({ job }) => job),
            spans.shared,
          )
          .catch((thrown: unknown) => part.map(() => failedWrite(thrown)));
    outcomes.push(...stored);
    failure = stored.find((outcome) => 'error' in outcome)?.error;
  }
  return outcomes;
}

function reportsOf(members: readonly Encoded[], outcomes: readonly StoreOutcome[]): MemberReport[] {
  return members
    .filter((_, place) => outcomes[place]?.status === 'applied')
    .map(({ key }) => ({ index: key, state: MEMBER.queued }));
}

function labelsOf(members: readonly Pushes[], names: readonly string[] = []): MemberLabel[] {
  return members.map((pushes, index) => {
    const [{ id, definition, queue }] = pushes;
    return { id, job: definition.name, queue, isChain: pushes.length > 1, name: names[index] };
  });
}

function idsOf(members: readonly Pushes[], outcomes: readonly StoreOutcome[]): MemberIds {
  return members.map(([{ id }], place) => (outcomes[place]?.status === 'duplicate' ? null : id));
}

function assertEndsInTime(pushes: Pushes, deadlineSeconds = LONGEST_DEADLINE_SECONDS): void {
  const [{ call }] = pushes;
  const delaySeconds = pushes.reduce((sum, each) => sum + each.delaySeconds, 0);
  if (delaySeconds < deadlineSeconds) return;
  throw new InvalidQueueArgumentException(
    `${call}: the delay of ${delaySeconds} s ends after the batch's deadline of ${deadlineSeconds} s. Shorten the delay, or raise deadlineSeconds up to a year.`,
  );
}

function assertCanBeHeld(first: CheckedPush): void {
  assertNoUniqueKey(first);
  if (first.options.runAt === undefined) return;
  throw new InvalidQueueArgumentException(
    `${first.call}: a job that waits for others cannot have runAt. Use delaySeconds, which counts from their end.`,
  );
}

function assertNoUniqueKey({ call, definition, uniqueKey }: CheckedPush): void {
  if (uniqueKey === null) return;
  throw new InvalidQueueArgumentException(
    `${call}: job ${definition.name} has a uniqueKey, but a callback or a job of a flow must not be dropped as a ` +
      'duplicate. Remove the key, or push the job from another job.',
  );
}

function assertOpen(id: string, batch: BatchRecord, isOwnJob: boolean, count: number): void {
  const closed = (problem: string): Error =>
    new BatchClosedException(`add(): the ${batch.kind} ${id} ${problem} Nothing was stored.`);
  if (batch.kind === 'flow') throw closed('has a fixed set of jobs. Use a batch.');
  if (batch.state === 'cancelled') throw closed('was cancelled.');
  if (batch.state === 'succeeded') throw closed('has finished. Create another batch.');
  if ((batch.sealed || batch.sealsWhenFull) && !isOwnJob)
    throw closed(
      'is sealed. Create it with { open: true }, or add from a member with queue.batch(delivery).',
    );
  if (batch.numbered + count > MAX_MEMBERS)
    throw closed(`cannot have more than ${MAX_MEMBERS} members. Create another batch.`);
}
