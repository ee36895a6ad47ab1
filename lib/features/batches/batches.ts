import { ConnectionFailed, encodeEnvelope, type JobBody, type QueuedJob } from '../../contract/index.js';
import { type Batch, Batcher, type Pending, rejectAll } from '../../internal/batcher.js';
import { inCleanContext } from '../../internal/clean-context.js';
import { InFlight } from '../../internal/in-flight.js';
import { randomText } from '../../internal/random.js';
import { sleep } from '../../internal/time.js';
import { secretsOf } from '../../jobs/index.js';
import {
  EarlierResult,
  errorText,
  failureOf,
  type Feature,
  type JobEnd,
  type QueueConnection,
  storedResult,
} from '../../queue/index.js';
import { type StateView, TIMER_LEASE_MS, timerName } from '../../state/index.js';
import { Tracker } from '../tracking/index.js';
import { BatchProgress, type MemberReport } from './batch-progress.js';
import { assertWritten, BatchRecords, lifetimeMs } from './batch-records.js';
import { MEMBER } from './member-states.js';

/** A journal stays below the limit of a record. */
const MAX_JOURNAL_BYTES = 900_000;
const JOURNAL_MS = lifetimeMs({ deadlineSeconds: 0 });
/** Enough for a report without a failure or a result. */
const REPORT_BYTES = 40;
/** A busy process waits this many times as long as it took to apply its reports, so that processes rarely collide. */
const PAUSE = { factor: 4, shortestMs: 20, longestMs: 1_000 };

/** How a job ended. `secrets` are removed from what is stored, and default to every argument. */
export type MemberOutcome = (
  | { readonly state: 'succeeded'; readonly result?: unknown; readonly problem?: string | undefined }
  | { readonly state: 'failed'; readonly error: unknown }
  | { readonly state: 'cancelled' }
) & { readonly secrets?: () => readonly string[] };

interface Entry {
  readonly id: string;
  readonly report: MemberReport;
}

/** Reports that wait for their turn, with the journal that holds them. */
interface Update {
  readonly reports: readonly MemberReport[];
  readonly journal?: { readonly name: string; readonly version: string };
  readonly isRepair?: boolean;
}

/**
 * The batches and flows of one connection (ADR 0047).
 *
 * The outcomes of one tick are written to a new record, a journal, which no other writer competes for. That is all that a
 * member waits for. The process then applies its journals in the background and deletes them. If it dies first, they become
 * due and another worker applies them.
 */
export class Batches implements Feature {
  readonly #connection: QueueConnection;
  readonly #journal = new Batcher<Entry, void>({
    maxSize: MAX_JOURNAL_BYTES,
    sizeOf: ({ report }) =>
      report.failure || report.result ? Buffer.byteLength(JSON.stringify(report)) + 1 : REPORT_BYTES,
    send: async (_, entries) => void (await this.#writeJournals(entries)),
  });
  /** By batch. A batch has an entry while its updates are being applied. */
  readonly #waiting = new Map<string, Pick<Pending<Update, void>, 'request' | 'resolve' | 'reject'>[]>();
  readonly #inFlight = new InFlight();
  #records: BatchRecords | null = null;

  constructor(connection: QueueConnection) {
    this.#connection = connection;
    connection.timers.on('batch', (name, view) => this.#handleDue(name, view));
  }

  /** Throws if the connection has no state store. `feature` begins that error. */
  records(feature = 'A batch'): BatchRecords {
    const { timers, settings } = this.#connection;
    return (this.#records ??= new BatchRecords(
      this.#connection.state(feature),
      timers.kind,
      settings.history.maxAgeSeconds,
    ));
  }

  get progress(): BatchProgress {
    return new BatchProgress(this.records(), this.#connection.feature(Tracker));
  }

  /** Rejects the callers that still wait for a batch. */
  close(): void {
    this.#records?.poll.close(
      new ConnectionFailed(
        `The connection "${this.#connection.name}" was closed while a caller waited for a batch. The batch is not affected.`,
      ),
    );
  }

  /** Resolves when the outcomes that this process has recorded are applied, or are left to a repair. */
  idle(): Promise<void> | undefined {
    return this.#waiting.size === 0 ? undefined : this.#inFlight.ended();
  }

  /** Records the outcome of a member before it is settled. It is safe to repeat, and ignores other jobs. */
  record(job: QueuedJob, outcome: MemberOutcome): Promise<void> | undefined {
    const { batch, chain } = job.body;
    if (batch?.index === undefined || !this.#connection.hasStateStore) return undefined;
    if (outcome.state === 'succeeded' && chain.length > 0) return undefined;
    return this.#journal.add({ id: batch.id, report: reportOf(job, batch.index, outcome) });
  }

  async recordEnd(job: QueuedJob, end: JobEnd): Promise<void> {
    const { batch, completed } = job.body;
    const earlier = end.state === 'succeeded' &&
      batch?.name &&
      completed && { result: new EarlierResult(completed) };
    await this.record(job, { ...end, ...earlier })?.then(() => this.idle());
  }

  /** Applies reports that need no repair after a crash, together with the other updates of this process. */
  apply(id: string, reports: readonly MemberReport[]): Promise<void> {
    return this.#enqueue(id, { reports });
  }

  /** Applies reports that another worker must finish after a crash. */
  async applyDurably(id: string, reports: readonly MemberReport[]): Promise<void> {
    await this.#enqueue(id, await this.#writeJournal(id, reports));
  }

  /** Does the work that a worker's poll would find, and returns the ids of the pushed callbacks. It is for tests. */
  async handleAllDue(): Promise<string[]> {
    if (this.#records === null) return [];
    // Without a lease, the timers of other features stay due.
    const { now, records } = await this.#records.client.store.claimDue(this.#records.kind, {
      limit: 1_000,
      leaseMs: 0,
    });
    const due = records.filter(({ name }) => name.startsWith(timerName('batch', '')));
    return (await Promise.all(due.map((record) => this.#handleDue(record.name, { now, record })))).flat();
  }

  async #writeJournals(entries: Batch<Entry, void>): Promise<void> {
    const byBatch = new Map<string, Pending<Entry, void>[]>();
    for (const entry of entries)
      if (byBatch.get(entry.request.id)?.push(entry) === undefined) byBatch.set(entry.request.id, [entry]);
    const write = async ([id, ofBatch]: [string, Batch<Entry, void>]): Promise<void> => {
      try {
        const update = await this.#writeJournal(
          id,
          ofBatch.map(({ request }) => request.report),
        );
        // After an error the journal stays, and its repair reports the error if it persists.
        this.#enqueue(id, update).catch(() => undefined);
        for (const { resolve } of ofBatch) resolve();
      } catch (error) {
        rejectAll(ofBatch, error);
      }
    };
    await Promise.all([...byBatch].map(write));
  }

  async #writeJournal(id: string, reports: readonly MemberReport[]): Promise<Update> {
    const { client, kind } = this.records();
    const name = timerName('batch', `${id}:${randomText(9, 'base64url')}`);
    const expires = { inMs: JOURNAL_MS };
    const put = { version: 'new', value: JSON.stringify(reports), due: { inMs: TIMER_LEASE_MS }, expires };
    assertWritten([await client.write({ kind, name, ifVersion: null, put })]);
    return { reports, journal: { name, version: put.version } };
  }

  #enqueue(id: string, request: Update): Promise<void> {
    return new Promise((resolve, reject) => {
      const update = { request, resolve, reject };
      if (this.#waiting.get(id)?.push(update) !== undefined) return;
      this.#waiting.set(id, [update]);
      void this.#inFlight.track(inCleanContext(() => this.#applyWaiting(id)));
    });
  }

  async #applyWaiting(id: string): Promise<void> {
    const waiting = this.#waiting.get(id) ?? [];
    while (waiting.length > 0) {
      const startedAt = performance.now();
      const taken = waiting.splice(0);
      try {
        await this.#applyAll(
          id,
          taken.map(({ request }) => request),
        );
        for (const { resolve } of taken) resolve();
      } catch (error) {
        for (const { reject } of taken) reject(error);
      }
      const pauseMs = Math.max((performance.now() - startedAt) * PAUSE.factor, PAUSE.shortestMs);
      // A caller that waits for its update, as `add()` does, is not kept waiting.
      if (waiting.length > 0 && waiting.every(({ request }) => request.journal !== undefined))
        await sleep(Math.min(pauseMs, PAUSE.longestMs));
    }
    this.#waiting.delete(id);
  }

  async #applyAll(id: string, updates: readonly Update[]): Promise<void> {
    const { client, kind } = this.records();
    const reports = updates.flatMap((update) => update.reports);
    await this.progress.apply(
      id,
      reports,
      updates.some(({ isRepair }) => isRepair),
    );
    // A journal that is not deleted is applied again, which changes nothing.
    await Promise.allSettled(
      updates.map(
        ({ journal }) =>
          journal && client.write({ kind, name: journal.name, ifVersion: journal.version, put: null }),
      ),
    );
  }

  async #handleDue(name: string, view: StateView): Promise<readonly string[]> {
    const [, , id = '', journal] = name.split(':');
    if (journal === undefined) return this.progress.handleDue(id, view);
    const { client, kind } = this.records();
    // The new version keeps a writer that is only slow from deleting the journal before this repair has pushed its jobs.
    const takeOver = ({ record }: StateView) =>
      record?.version === 'new'
        ? { value: record.value, due: { inMs: TIMER_LEASE_MS }, expires: { inMs: JOURNAL_MS } }
        : undefined;
    const { record } = await client.update(kind, name, takeOver, view);
    if (record === null) return [];
    const reports = JSON.parse(record.value) as MemberReport[];
    await this.#enqueue(id, { reports, journal: { name, version: record.version }, isRepair: true });
    return [];
  }
}

function reportOf(job: QueuedJob, index: number, outcome: MemberOutcome): MemberReport {
  const { secrets = () => secretsOf(null, job.args) } = outcome;
  const state = MEMBER[outcome.state];
  if (outcome.state === 'cancelled') return { index, state };
  if (outcome.state === 'failed') {
    const { error: name, message } = failureOf(outcome.error, 'fatal', secrets());
    const { header, body } = encodeEnvelope(job.body, job.header);
    const copy = { queue: job.queue, header, body: JSON.parse(body) as JobBody };
    const failure = { ...copy, attempts: job.attempts, error: { name, message }, failedAt: Date.now() };
    return { index, state, failure };
  }
  const name = job.body.batch?.name;
  const { result, problem } = outcome;
  if (name === undefined) return { index, state };
  if (problem !== undefined) return { index, state, result: { name, problem } };
  try {
    const stored = storedResult(job.class, result, secrets);
    return stored.result === undefined ? { index, state } : { index, state, result: { name, ...stored } };
  } catch (error) {
    return { index, state, result: { name, problem: errorText(error).message } };
  }
}
