import { setImmediate as nextEventLoopTurn } from 'node:timers/promises';
import type { FailureCause, JobBody, QueuedJob } from '../../contract/index.js';
import type { Keyring } from '../../encryption/index.js';
import { type Batch, Batcher, type Pending, rejectAll } from '../../internal/batcher.js';
import { inCleanContext } from '../../internal/clean-context.js';
import { endsWithin } from '../../internal/deadline.js';
import { InFlight } from '../../internal/in-flight.js';
import { randomText } from '../../internal/random.js';
import { sleep } from '../../internal/time.js';
import { Secrets } from '../../jobs/index.js';
import {
  EarlierResult,
  errorText,
  type Feature,
  ignoreOutage,
  type JobEnd,
  type QueueConnection,
  storedResult,
  summaryOf,
} from '../../queue/index.js';
import {
  assertWritten,
  encodeTemplate,
  holdLease,
  NEW_VERSION,
  type Report,
  type StateView,
} from '../../state/index.js';
import {
  type BatchHooks,
  type FailedDelivery,
  failedDeliveryOf,
  type JobRecord,
  type Tracker,
} from '../tracking/index.js';
import { BatchProgress } from './batch-progress.js';
import { type BatchView, heldPlaceOf, placeOf } from './batch-record.js';
import { BATCH_PREFIX, type BatchCancelListener, BatchRecords, type MemberReport } from './batch-records.js';
import { areSuccesses, Collectors, type Role, type Turn } from './collectors.js';
import { readHeldStatus } from './held-status.js';
import { deleteCallbackCopy, deleteMemberCopies } from './member-deletion.js';
import { noteRetry } from './member-retries.js';
import { MEMBER } from './member-states.js';

/** A journal stays below the limit of a record. */
const MAX_JOURNAL_BYTES = 900_000;
/** How long a close waits for the calls in flight. */
const CLOSE_WAIT_MS = 5_000;
/** Enough for a report without a failure or a result. */
const REPORT_BYTES = 40;
/** A busy process waits this many times as long as it took to apply its reports, so that processes rarely collide. */
const PAUSE = { factor: 4, shortestMs: 20, longestMs: 1_000 };
/** A collector stops waiting when it has this share of the pending members itself, because the batch is about to end. */
const COLLECTED_SHARE = 0.1;

/** It changes no member, but applying any report releases the jobs that wait for nothing. */
const START: readonly MemberReport[] = [{ index: 0, state: MEMBER.queued }];

/** How a job ended. `secrets` are removed from what is stored, and default to every argument. */
export type MemberOutcome = (
  | { readonly state: 'succeeded'; readonly result?: unknown; readonly problem?: string | undefined }
  | { readonly state: 'failed'; readonly error: unknown; readonly cause?: FailureCause }
  | { readonly state: 'cancelled' }
) & { readonly secrets?: Secrets };

interface PendingReport {
  readonly id: string;
  readonly report: MemberReport;
  readonly isAwaited: boolean;
}

interface HeldBatchJournal {
  readonly id: string;
  readonly version: string;
  readonly release?: () => void;
}

/** Reports that wait for their turn, with the journal that holds them. */
interface Update {
  readonly reports: readonly MemberReport[];
  readonly journal?: HeldBatchJournal;
  /** A caller waits until the reports are applied. */
  readonly isAwaited: boolean;
  readonly isRepair?: boolean;
}

const hasWaiter = ({ request }: { readonly request: PendingReport | Update }): boolean => request.isAwaited;

/** The updates of one batch that wait to be applied. */
interface Line {
  readonly updates: Pick<Pending<Update, void>, 'request' | 'resolve' | 'reject'>[];
  /** Ends the current pause if the updates must not wait any longer. */
  checkPause?: (() => void) | undefined;
}

/**
 * The batches and flows of one connection (ADR 0047).
 *
 * The outcomes of one event loop turn are written to a new record, a journal, which no other writer competes for. That is all
 * that a member waits for. The process then applies its journals in the background and deletes them. If it dies first, they become
 * due and another worker applies them. In a busy batch, one process at a time collects the successes of all.
 */
export class Batches implements Feature, BatchHooks {
  readonly records: BatchRecords;
  readonly progress: BatchProgress;
  readonly tracker: Tracker;
  /** The calls that store members in several requests. A close in between would leave some of them to run. */
  readonly calls = new InFlight();
  readonly #applying = new InFlight();
  readonly #connection: QueueConnection;
  readonly #collectors: Collectors;
  readonly #journal = new Batcher<PendingReport, void>({
    maxSize: MAX_JOURNAL_BYTES,
    sizeOf: ({ report }) =>
      report.failure || report.result ? Buffer.byteLength(JSON.stringify(report)) + 1 : REPORT_BYTES,
    send: async (_, entries) => void (await this.#writeJournals(entries)),
  });
  readonly #deletions = new Batcher<{ readonly id: string; readonly index: number }, void>({
    send: async (members) => {
      const byBatch = [...Map.groupBy(members, ({ id }) => id)];
      await Promise.all(
        byBatch.map(([id, own]) => this.#applyJournalsOf(id, new Set(own.map(({ index }) => index)))),
      );
      return members.map(() => undefined);
    },
  });
  /** By batch. A batch has an entry while its updates are being applied. */
  readonly #waiting = new Map<string, Line>();
  /** How many callers wait until everything is applied. Nothing pauses meanwhile. */
  #flushes = 0;
  #nextTurn: Promise<undefined> | undefined;

  constructor(connection: QueueConnection, tracker: Tracker, steps: () => BatchCancelListener) {
    this.#connection = connection;
    this.tracker = tracker;
    this.records = new BatchRecords(connection, tracker, steps);
    this.progress = new BatchProgress(this.records, tracker);
    this.#collectors = new Collectors(this.records);
    const viewOf = (view: StateView) =>
      (view.record?.name.includes(':', BATCH_PREFIX.length) ? this.records.journals : this.records).viewOf(
        view,
      );
    connection.timers.on(BATCH_PREFIX, { viewOf }, (id, view, report) => this.#handleDue(id, view, report));
  }

  async close(): Promise<void> {
    if (this.#connection.hasStateStore)
      await endsWithin(CLOSE_WAIT_MS, Promise.all([this.calls.ended(), this.#flush()]));
  }

  /** Resolves when the outcomes that this process has recorded are applied, or are left to another process. */
  beforeStop(): Promise<void> | undefined {
    return this.#waiting.size === 0 ? undefined : this.#flush();
  }

  /** Records the outcome of a member before it is settled. It is safe to repeat, and ignores other jobs. */
  record(job: QueuedJob, outcome: MemberOutcome, isAwaited = false): Promise<void> | undefined {
    const { batch, chain } = job.body;
    if (batch?.index === undefined || !this.#connection.hasStateStore) return undefined;
    if (outcome.state === 'succeeded' && chain.length > 0) return undefined;
    const entry = {
      id: batch.id,
      report: reportOf(job, batch.index, outcome, this.#connection.keyring),
      isAwaited,
    };
    // Each timer and each socket has a tick of its own.
    this.#nextTurn ??= nextEventLoopTurn().then(() => (this.#nextTurn = undefined));
    return this.#nextTurn.then(() => this.#journal.add(entry));
  }

  async recordEnd(job: QueuedJob, end: JobEnd): Promise<void> {
    const { batch, completed } = job.body;
    const earlier = end.state === 'succeeded' &&
      batch?.name &&
      completed && { result: new EarlierResult(completed) };
    await this.record(job, { ...end, ...earlier }, true);
  }

  /** Counts a member as cancelled, whose message is gone. It ignores other jobs. */
  async recordPurge(batch: JobBody['batch']): Promise<void> {
    if (batch?.index === undefined) return;
    await this.#journal.add({
      id: batch.id,
      report: { index: batch.index, state: MEMBER.cancelled },
      isAwaited: true,
    });
  }

  /** Applies reports that need no repair after a crash, together with the other updates of this process. */
  apply(id: string, reports: readonly MemberReport[]): Promise<void> {
    return this.#enqueue(id, { reports, isAwaited: true });
  }

  /** Resolves when the outcomes of one batch that this process has recorded are applied, or are left to another process. */
  async applied(id: string): Promise<void> {
    if (this.#waiting.has(id)) await this.apply(id, []).catch(() => undefined);
  }

  /** Applies reports that another worker must finish after a crash. */
  async applyDurably(id: string, reports: readonly MemberReport[]): Promise<void> {
    await this.#enqueue(id, await this.#writeJournal(id, reports, true));
  }

  /** Releases the leaves of a tree. It is safe to repeat. */
  startTree(id: string): Promise<void> {
    return this.applyDurably(id, START);
  }

  /** Lets `start` release and push the leaves of several trees. A repair finishes that after a crash, or if it returns false. */
  async startDurably(ids: readonly string[], start: () => Promise<boolean>): Promise<void> {
    const writing = ids.map(async (id) => ({ id, ...(await this.#writeJournal(id, START, true)) }));
    try {
      const updates = await Promise.all(writing);
      const isStarted = await start();
      const finish = ({ id, ...update }: (typeof updates)[number]) =>
        isStarted
          ? this.records.journals.deleteIf(update.journal.id, update.journal.version)
          : this.#enqueue(id, { ...update, isRepair: true });
      await Promise.all(updates.map(finish));
    } finally {
      await Promise.allSettled(writing.map(async (update) => (await update).journal.release?.()));
    }
  }

  /** Lets the parent of a failed job in a tree stop waiting for a retry. It ignores other jobs. */
  async dropFailed(jobId: string): Promise<void> {
    const place = this.#connection.hasStateStore && placeOf(jobId);
    if (place && (await this.records.readGraph(place.id))[place.index]?.onFailure === 'block')
      await this.applyDurably(place.id, [{ index: place.index, state: MEMBER.cancelled }]);
  }

  async deleteCopies(
    job: JobBody,
    isDeleted: (delivery: FailedDelivery | undefined) => boolean,
  ): Promise<void> {
    if (job.batch === undefined) return;
    const { id, index } = job.batch;
    if (index === undefined) return deleteCallbackCopy(this.records, id, job.id);
    await this.#deletions.add({ id, index });
    await deleteMemberCopies(this.records, job, { id, index }, isDeleted);
  }

  /** Repairs the journals of these members now, because a later repair would store their failures and results again. */
  async #applyJournalsOf(id: string, indexes: ReadonlySet<number>): Promise<void> {
    await this.applied(id);
    await this.records.journals.forEach(`journals:${id}`, (journal, view) =>
      // The journal of a retry has no data, and its repair would push the job that is being deleted.
      view.value?.some(({ index, state }) => indexes.has(index) && state !== MEMBER.retried)
        ? this.#repair(journal, view, true)
        : undefined,
    );
  }

  heldStatus(jobId: string, last: JobRecord | null): Promise<JobRecord | null> | undefined {
    const place = heldPlaceOf(jobId);
    return place === null ? undefined : readHeldStatus(this.tracker, this.records, place, last);
  }

  /** An operator can retry such a job while the state store is down. */
  async beforeUntrackedRetry(job: JobBody): Promise<void> {
    await noteRetry(this.records, job).catch(ignoreOutage);
  }

  async #flush(): Promise<void> {
    this.#flushes += 1;
    for (const line of this.#waiting.values()) line.checkPause?.();
    await this.#applying.ended();
    this.#flushes -= 1;
  }

  async #writeJournals(entries: Batch<PendingReport, void>): Promise<void> {
    const byBatch = Map.groupBy(entries, ({ request }) => request.id);
    const write = async ([id, ofBatch]: [string, Batch<PendingReport, void>]): Promise<void> => {
      try {
        const update = await this.#writeJournal(
          id,
          ofBatch.map(({ request }) => request.report),
          ofBatch.some(hasWaiter),
        );
        // After an error the journal stays, and its repair reports the error if it persists.
        const applying = this.#enqueue(id, update).catch(() => undefined);
        for (const { request, resolve } of ofBatch) {
          if (request.isAwaited) void applying.then(resolve);
          else resolve();
        }
      } catch (error) {
        rejectAll(ofBatch, error);
      }
    };
    await Promise.all([...byBatch].map(write));
  }

  async #writeJournal(
    batchId: string,
    reports: readonly MemberReport[],
    isAwaited: boolean,
  ): Promise<Update & { readonly journal: HeldBatchJournal }> {
    const id = `${batchId}:${randomText(9, 'base64url')}`;
    const { journals } = this.records;
    assertWritten([await journals.client.write(journals.creationOf(id, reports))]);
    return { reports, journal: this.#hold(id, reports, NEW_VERSION), isAwaited };
  }

  /** Keeps other workers from repairing a journal, however long it takes to apply. Its version names its holder. */
  #hold(id: string, reports: readonly MemberReport[], version: string): HeldBatchJournal {
    const renew = () => {
      const { put, ...write } = this.records.journals.creationOf(id, reports);
      return this.records.journals.client.write({
        ...write,
        ifVersion: version,
        put: put && { ...put, version },
      });
    };
    return { id, version, release: holdLease(renew) };
  }

  #enqueue(id: string, request: Update): Promise<void> {
    return new Promise((resolve, reject) => {
      const line: Line = this.#waiting.get(id) ?? { updates: [] };
      line.updates.push({ request, resolve, reject });
      line.checkPause?.();
      if (this.#waiting.has(id)) return;
      this.#waiting.set(id, line);
      void this.#applying.track(inCleanContext(() => this.#applyWaiting(id, line)));
    });
  }

  async #applyWaiting(id: string, line: Line): Promise<void> {
    while (line.updates.length > 0) {
      const busyMs = Math.max((await this.#applyNext(id, line)) * PAUSE.factor, PAUSE.shortestMs);
      if (line.updates.length > 0) await this.#pause(line, Math.min(busyMs, PAUSE.longestMs));
    }
    this.#waiting.delete(id);
  }

  /** Applies the waiting updates, or leaves them to a collector. Returns the milliseconds that applying took. */
  async #applyNext(id: string, line: Line): Promise<number> {
    // A collector may miss the journals that are written from now on.
    const written = line.updates.length;
    const role: Role = this.#canWait(line) ? await this.#collectors.roleIn(id) : { action: 'apply' };
    if (role.action === 'leave' && this.#canWait(line)) {
      for (const { request, resolve } of line.updates.splice(0, written)) {
        request.journal?.release?.();
        resolve();
      }
      return 0;
    }
    const ofOthers = role.action === 'collect' ? await this.#collect(id, line, role) : [];
    const known = role.action === 'apply' ? role.view : undefined;
    const startedAt = performance.now();
    // A later update may follow from a change of the batch that the view does not show.
    const taken = line.updates.splice(0, known ? written : Infinity);
    try {
      await this.#applyAll(id, [...taken.map(({ request }) => request), ...ofOthers], known);
      for (const { resolve } of taken) resolve();
    } catch (error) {
      for (const { reject } of taken) reject(error);
    }
    return performance.now() - startedAt;
  }

  #canWait({ updates }: Line): boolean {
    const isUrgent = ({ isAwaited, isRepair, reports }: Update) =>
      isAwaited || isRepair || !areSuccesses(reports);
    return this.#flushes === 0 && !updates.some(({ request }) => isUrgent(request));
  }

  /** Waits for more successes, and returns those of the other processes. */
  async #collect(id: string, line: Line, turn: Turn): Promise<Update[]> {
    await this.#pause(line, turn.waitMs, () => {
      const count = line.updates.reduce((sum, { request }) => sum + request.reports.length, 0);
      return count >= turn.pending * COLLECTED_SHARE || !this.#canWait(line);
    });
    const journals = await this.#collectors.endTurn(id);
    const own = new Set(line.updates.map(({ request }) => request.journal?.id));
    return journals
      .filter((journal) => !own.has(journal.id))
      .map((journal) => ({ reports: journal.reports, journal, isAwaited: false }));
  }

  /** A caller that waits for its update, as `add()` does, ends the pause. */
  async #pause(line: Line, ms: number, isOver?: () => boolean): Promise<void> {
    const ended = new AbortController();
    line.checkPause = () => {
      if (this.#flushes > 0 || line.updates.some(hasWaiter) || isOver?.()) ended.abort();
    };
    line.checkPause();
    await sleep(ms, ended.signal);
    line.checkPause = undefined;
  }

  async #applyAll(id: string, updates: readonly Update[], known?: BatchView): Promise<void> {
    const journals = updates.flatMap(({ journal }) => journal ?? []);
    try {
      const reports = updates.flatMap((update) => update.reports);
      await this.progress.apply(
        id,
        reports,
        updates.some(({ isRepair }) => isRepair),
        known,
      );
      // A journal that is not deleted is applied again, which changes nothing.
      await Promise.all(
        journals.map((journal) => this.records.journals.deleteIf(journal.id, journal.version)),
      );
    } finally {
      for (const { release } of journals) release?.();
    }
  }

  async #handleDue(id: string, leased: StateView, report: Report): Promise<void> {
    return id.includes(':') ? this.#repair(id, leased, false) : this.progress.handleDue(id, leased, report);
  }

  /** Takes a journal from its holder, and applies it. If another repair was faster, only an awaited one goes on. */
  async #repair(id: string, known: StateView, isAwaited: boolean): Promise<void> {
    const [batchId = ''] = id.split(':');
    // The new version keeps a holder that is only slow from deleting the journal before this repair has pushed its jobs.
    const { facts: isTaken, view } = await this.records.journals.decide(
      id,
      ({ record }) => isAwaited || record?.version === known.record?.version,
      (taken, { value }) => (taken ? value : undefined),
      known,
    );
    const { value: reports, record } = view;
    if (!isTaken || reports === null || record === null) return;
    await this.#enqueue(batchId, {
      reports,
      journal: this.#hold(id, reports, record.version),
      isAwaited,
      isRepair: true,
    });
  }
}

function reportOf(job: QueuedJob, index: number, outcome: MemberOutcome, keyring: Keyring): MemberReport {
  const { secrets = Secrets.of(null, job.args) } = outcome;
  const state = MEMBER[outcome.state];
  if (outcome.state === 'cancelled') return { index, state };
  if (outcome.state === 'failed') {
    const error = summaryOf(outcome.error, secrets);
    const copy = encodeTemplate(job.queue, { ...job.body, dueAt: undefined }, job.header);
    const failedDelivery = outcome.cause && failedDeliveryOf(job, outcome.cause);
    const failure = { ...copy, attempts: job.attempts, error, failedAt: Date.now(), failedDelivery };
    return { index, state, failure };
  }
  const name = job.body.batch?.name;
  const { result, problem } = outcome;
  if (name === undefined) return { index, state };
  const { id, queue, header, body } = job;
  const key = header.uniqueKey ?? body.key;
  const owner = {
    id,
    name: body.class,
    queue,
    metadata: body.metadata,
    group: body.group,
    key,
    finishedAt: Date.now(),
  };
  if (problem !== undefined) return { index, state, result: { name, owner, problem } };
  try {
    const stored = storedResult(job.class, result, secrets, keyring);
    return stored.result === undefined
      ? { index, state }
      : { index, state, result: { name, owner, ...stored } };
  } catch (error) {
    return { index, state, result: { name, owner, problem: errorText(error).message } };
  }
}
