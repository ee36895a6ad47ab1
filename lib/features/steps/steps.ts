import * as v from 'valibot';
import {
  canBrowse,
  InvalidQueueArgumentException,
  parseArgument,
  type QueuedJob,
  type SignalOptions,
  type StepTimeline,
  type StoredResult,
  UNIQUE_KEY,
  UnknownJobException,
} from '../../contract/index.js';
import { encryptResult, isEmpty, missingKey } from '../../encryption/index.js';
import { type EntriesOf, strictOptions } from '../../internal/options.js';
import { randomText } from '../../internal/random.js';
import { type Feature, hashUniqueKey, type JobEnd, type ParkedJobs } from '../../queue/index.js';
import { Records, timerKind } from '../../state/index.js';
import type { Batches } from '../batches/index.js';
import {
  type ClassFilter,
  filtered,
  hasBegunSteps,
  isFinished,
  type JobRecord,
  noteCancellation,
  type NotedCancellation,
  repairCancellations,
  type StepHooks,
  type Tracker,
  waitForWorker,
} from '../tracking/index.js';
import { withRetryRequest } from './child-outcome.js';
import { Children } from './children.js';
import { StepsClearing } from './clearing.js';
import { PURPOSES } from './encrypted-steps.js';
import { endJob } from './job-end.js';
import { JournalCache } from './journal-cache.js';
import { mapChildren } from './off-heap.js';
import { Parking } from './parking.js';
import {
  fateOfSignal,
  hasStopped,
  restsAt,
  type Run,
  runIn,
  runRecordType,
  type RunView,
  type SignalFate,
  signalled,
  stageOfRun,
  type StoredSignal,
} from './run-record.js';
import { StoppedJobs } from './stopped-jobs.js';
import { withoutBatch } from './stopped-record.js';
import { type ShownStep, smallValue, STEP_NAME } from './stored-step.js';
import { timelineOf, withoutUnknownChildren } from './timeline.js';

const MAX_SIGNALS = 100;
/** A run record has room for that many signals of the first size, and ciphertext is a third larger. */
const MAX_SIGNAL_BYTES = { plain: 4_096, encrypted: 3_000 };

const SIGNAL_OPTIONS = strictOptions({ key: v.optional(UNIQUE_KEY) } satisfies EntriesOf<SignalOptions>);

/** The durable steps of one connection (ADR 0070). */
export class Steps implements Feature, StepHooks {
  readonly tracker: Tracker;
  readonly parking: Parking;
  readonly children: Children;
  readonly stopped: StoppedJobs;
  readonly clearing: StepsClearing;
  readonly journals = new JournalCache();
  readonly #batches: Batches;

  constructor(tracker: Tracker, batches: Batches) {
    this.tracker = tracker;
    this.parking = new Parking(tracker, () => this.children);
    this.children = new Children(tracker, this.parking);
    this.stopped = new StoppedJobs(this);
    this.#batches = batches;
    this.clearing = new StepsClearing(this, batches);
    repairCancellations(tracker, (id, noted) => this.#finishCancellation(id, noted));
  }

  get parkedJobs(): ParkedJobs {
    return this.parking;
  }

  close(): void {
    this.journals.clear();
  }

  async signal(
    id: string,
    name: string,
    given: unknown,
    options: SignalOptions,
    filter?: ClassFilter,
  ): Promise<boolean> {
    parseArgument('signal(): name', STEP_NAME, name);
    const { key } = parseArgument('signal()', SIGNAL_OPTIONS, options);
    const plain = this.#signalData(given);
    const signal = { name, plain, key: key === undefined ? undefined : hashUniqueKey(key).slice(0, 20) };
    // A job that reminds someone and then waits again has closed the name only for a moment.
    const last = await waitForWorker(
      () => this.#trySignal(id, signal, filter),
      ({ fate, isResting }) => fate === 'late' && !isResting,
    );
    if (last !== undefined && last.fate !== 'late') return last.fate !== 'stopping';
    this.tracker.connection.warnOnce(
      'signal() has returned false, because the wait for that signal had timed out or lost a race. If the job waits for the ' +
        'same name again later, send the signal again, or let the job keep one wait open.',
    );
    return false;
  }

  async #trySignal(
    id: string,
    { name, plain, key }: { name: string; plain: StoredResult; key: string | undefined },
    filter: ClassFilter | undefined,
  ): Promise<{ fate: SignalFate; isResting: boolean }> {
    const [found, view] = await Promise.all([
      this.tracker.records.findEarly(id).then((each) => filtered(each, filter)),
      this.parking.records.find(id),
    ]);
    const status = withSteps(found.value);
    const { stepsSeconds, delaySeconds = 0, startedAt = Infinity } = status;
    // Until a job first parks, only its status knows how long it has run.
    const isOverdue = stageOfRun(view.value) === 'uncopied' && startedAt + stepsSeconds * 1_000 <= Date.now();
    if (isFinished(status.state) || status.isFailing || isOverdue)
      return { fate: 'stopping', isResting: true };
    const elsewhere = await this.#elsewhere(id, status);
    const data = this.#encrypted(name, plain, status, elsewhere !== undefined);
    const decide = (seen: RunView) => {
      const run = runIn(seen, seen.now + Math.ceil((delaySeconds + stepsSeconds) * 1_000));
      const signal = { id: randomText(9, 'base64url'), name, at: seen.now, data };
      return { run, signal, fate: fateOfSignal(run, name, key, seen.now) };
    };
    const add = ({ run, signal, fate }: ReturnType<typeof decide>): Run | undefined => {
      if (fate !== 'accepted') return undefined;
      if (run.signals.length >= MAX_SIGNALS) {
        throw new InvalidQueueArgumentException(
          `signal(): job ${status.name} (${id}) already has ${MAX_SIGNALS} signals that it has not waited for. Check the ` +
            "signal's name, or send it later.",
        );
      }
      // Only a worker of the job's own connection can push it.
      return signalled(run, signal, key, elsewhere === undefined);
    };
    // The record after the change cannot tell the fate, because the signal itself may have let the job end by then.
    const { facts, view: added } = await (elsewhere
      ? this.#runsOf(elsewhere).decide(id, decide, add)
      : this.parking.decide(id, decide, add, view));
    // The signal is stored, and a record that stays behind expires.
    const ended = await this.#deleteIfLeftOver(id, added, elsewhere).catch(() => null);
    const isMissed = facts.fate === 'accepted' && ended !== null && !mayHaveTaken(ended, facts.signal);
    return { fate: isMissed ? 'stopping' : facts.fate, isResting: restsAt(facts.run, facts.signal.at) };
  }

  #signalData(given: unknown): StoredResult {
    const { encrypts } = this.tracker.connection.keyring;
    const maxBytes = encrypts ? MAX_SIGNAL_BYTES.encrypted : MAX_SIGNAL_BYTES.plain;
    const data = smallValue(given, maxBytes);
    if (data !== null) return data;
    throw new InvalidQueueArgumentException(
      `signal(): data must be at most ${maxBytes} bytes of JSON data, dates, bigints and buffers. Store ` +
        'anything else elsewhere and send a reference.',
    );
  }

  /** A process without the job's key would store the data unencrypted, or with a key that the job's workers lack. */
  #encrypted(name: string, data: StoredResult, { keyId }: JobRecord, isElsewhere: boolean): StoredResult {
    const { keyring } = this.tracker.connection;
    if (isEmpty(data) || (keyId === undefined && isElsewhere)) return data;
    if (keyId !== undefined && !keyring.ids.includes(keyId)) throw missingKey(keyId);
    return encryptResult(keyring, PURPOSES.signal(name), data);
  }

  /**
   * A job that never parks leaves no record when it succeeds, so a signal at that moment creates one that nobody ends. Returns the
   * status of such a job.
   */
  async #deleteIfLeftOver(
    id: string,
    { value, record }: RunView,
    connection: string | undefined,
  ): Promise<JobRecord | null> {
    const hasOnlySignals = stageOfRun(value) === 'uncopied' && !value?.wake && !value?.replacesTombstone;
    if (record === null || !hasOnlySignals) return null;
    const { value: status } = await this.tracker.records.read(id);
    if (status?.state !== 'succeeded') return null;
    await this.#runsOf(connection).deleteIf(id, record.version);
    return status;
  }

  /** The status is read last, because it gets the timeline before the journal is deleted. */
  async timeline(id: string, filter?: ClassFilter): Promise<StepTimeline | null> {
    const { records } = this.tracker;
    const { value: known } = await records.find(id);
    if (known && filter?.(known.name) === false) return null;
    const { value: run } = await this.#runsOf(known ? await this.#elsewhere(id, known) : undefined).find(id);
    if (known?.stepsSeconds === undefined && !hasStopped(run)) return null;
    if (!known && filter) {
      // The steps of a failed job outlive its status.
      const name = await this.stopped.nameOf(id);
      if (name === undefined || !filter(name)) return null;
    }
    const journal = await this.parking.readJournal(id);
    const timeline = timelineOf(await records.read(id), journal, run, this.tracker.connection.keyring);
    return withoutUnknownChildren(
      timeline,
      journal,
      async (child) => (await records.read(child)).value !== null,
    );
  }

  async beforeCancel(id: string, record: JobRecord): Promise<void> {
    if (!hasBegunSteps(record) && record.parent === undefined) return;
    await noteCancellation(this.tracker, id, { parent: record.parent }, await this.#elsewhere(id, record));
  }

  afterCancel(id: string): Promise<void> {
    return this.parking.check(id).catch(() => undefined);
  }

  onCancelled(id: string, { parent }: JobRecord): Promise<void> {
    return this.#tellParent(id, parent);
  }

  onBatchCancelled(id: string): Promise<void> {
    return this.parking.wakeMembers(id);
  }

  beforeChildRetry(id: string): Promise<unknown> {
    return this.children.outcomes.update(id, withRetryRequest);
  }

  async beforeDelete(job: QueuedJob): Promise<void> {
    await this.stopped.adopt(job);
    if (job.body.batch) await this.stopped.records.update(job.id, withoutBatch);
  }

  async afterDelete(id: string, parent: string | undefined, keepsDebts: boolean): Promise<void> {
    const { value: stopped } = await this.stopped.unlist(id);
    const owes = stopped?.job !== undefined;
    if (owes && keepsDebts) return;
    // A debt is given up, unless it holds up a parent.
    if (await this.stopped.isNeeded(parent, undefined)) return;
    // The failed descendants leave the failed jobs too.
    const descendants = await this.children.treesOf((await this.parking.readJournal(id)).dependents);
    await mapChildren(descendants, async (each) => {
      await this.tracker.records.deleteData(each.id);
      await this.tracker.outputs.deleteUnlessKept(each.id);
    });
    await this.stopped.forget(id);
  }

  async recordEnd(job: QueuedJob, { state }: JobEnd): Promise<void> {
    if (this.tracker.connection.hasStateStore) await endJob(this, job, state);
  }

  /** Returns false if the cancellation has not been written. */
  async #finishCancellation(id: string, { isBatch, parent }: NotedCancellation): Promise<boolean> {
    if (!isBatch && !canBrowse(this.tracker.connection.backend)) await this.clearing.outlastPurge(id, parent);
    const { value } = await (isBatch ? this.#batches : this.tracker).records.read(id);
    if (value?.state === 'cancelled') await (isBatch ? this.parking.wakeMembers(id) : this.parking.check(id));
    await this.#tellParent(id, parent);
    return value === null || value.state === 'cancelled';
  }

  async #tellParent(id: string, parent: string | undefined): Promise<void> {
    if (parent && (await this.children.outcomeOf(id))) await this.parking.childEnded(parent, id);
  }

  /** Returns the stored name of a job's connection, unless it is this one. */
  async #elsewhere(id: string, { connection }: JobRecord): Promise<string | undefined> {
    if (connection !== undefined)
      return connection === this.tracker.connection.storedName ? undefined : connection;
    // A status from version 0.3.0 does not name its connection, so this asks each other one with the same state store.
    const own = this.tracker.connection;
    const others = own.linkedConnections.filter(
      (each) => each !== own && each.stateStoreName === own.stateStoreName,
    );
    for (const { storedName: name } of others) {
      const { value: run } = await this.#runsOf(name).read(id);
      if (run?.job || hasStopped(run)) return name;
    }
    return undefined;
  }

  #runsOf(connection: string | undefined): Records<Run> {
    const { records } = this.parking;
    return connection === undefined
      ? records
      : new Records(() => records.client, runRecordType(timerKind(connection)));
  }
}

function withSteps(status: JobRecord | null): JobRecord & { readonly stepsSeconds: number } {
  if (status === null)
    throw new UnknownJobException(
      'signal(): no job has this id. Check the connection, the class that you passed to job(), and that the push has committed.',
    );
  const { name, stepsSeconds } = status;
  if (stepsSeconds !== undefined) return { ...status, stepsSeconds };
  throw new InvalidQueueArgumentException(
    `signal(): job ${name} has no steps. Add \`steps: true\` to its options.`,
  );
}

/** A wait that has timed out shows null, and one that has taken a signal has not ended before that was sent. */
function mayHaveTaken({ timeline = [] }: JobRecord, { name, at }: StoredSignal): boolean {
  return (timeline as readonly ShownStep[]).some(
    ({ signals, shown, finishedAt = 0 }) => signals?.includes(name) && shown !== null && finishedAt >= at,
  );
}
