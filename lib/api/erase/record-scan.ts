import { type BuiltInStateStore, canBrowse, outcomesOf, type ScannedRecord } from '../../contract/index.js';
import {
  BATCH_PREFIX,
  batchBusySince,
  Batches,
  dataInPart,
  type MemberFailure,
  resultsInJournal,
} from '../../features/batches/index.js';
import { OUTPUT_KIND } from '../../features/output/index.js';
import { STEPS_PREFIX, STOPPED_PREFIX } from '../../features/steps/index.js';
import {
  isErased,
  isFinished,
  type JobRecord,
  outcomeScans,
  STATUS_KIND,
  Tracker,
  UNSETTLED_KIND,
} from '../../features/tracking/index.js';
import { deleteInBatches } from '../../internal/batcher.js';
import { eachPage } from '../../internal/each-page.js';
import { orUndefined } from '../../internal/or-undefined.js';
import { inParts } from '../../queue/index.js';
import { isTimerKind, type JobTemplate, TIMER_PREFIX } from '../../state/index.js';
import { type BulkOptions, type JobSummary, recordPages } from '../inspect/index.js';
import { deleteSuccessor, sightingOfBullMq, SUCCESSOR_KIND } from './bullmq-records.js';
import type { Place, Selection, Target } from './selection.js';
import {
  type Sighting,
  sightingsOfResults,
  sightingOfStatus,
  sightingOfTemplate,
  templatesIn,
} from './sightings.js';

const DELETE_LIMIT = 1_000;
const BATCHES_AT_ONCE = 20;
const HISTORY_PAGE = 200;
/** The times of the history are from the clocks of workers. */
const CLOCK_MARGIN_MS = 2_000;

type Seen = readonly [Sighting, Place];

/** Reads the state store and the outcomes. An unfinished status is in no list, so it reads every record. */
export class RecordScan {
  /** How many successors of the BullMQ classes it has erased. */
  successors = 0;
  readonly #selection: Selection;
  readonly #store: BuiltInStateStore;
  readonly #options: BulkOptions;
  /** The queues that have statuses. */
  readonly #queues = new Set<string>();
  /** Another connection keeps its records here too. */
  #isShared = false;
  #historyReadAt = 0;
  readonly #busyBatches = new Set<string>();
  readonly #jobsWithOutput = new Set<string>();

  constructor(selection: Selection, store: BuiltInStateStore, options: BulkOptions) {
    this.#selection = selection;
    this.#store = store;
    this.#options = options;
  }

  async read(): Promise<void> {
    this.#historyReadAt = Date.now();
    // An outcome can turn into a record, but not the other way round.
    await this.#readOutcomes();
    for await (const records of recordPages(await this.#store.scans(), this.#options.signal)) {
      await this.#selection.consider(records.flatMap((record) => this.#sightingsIn(record)));
      for (const record of records) if (record.kind === SUCCESSOR_KIND) await this.#eraseSuccessor(record);
    }
    await this.#readBusyBatches();
    await this.#dropForeign();
  }

  /** Reads the jobs that have succeeded since the last read. A selected job may have pushed them before it was stopped. */
  async readNewSuccesses(): Promise<void> {
    const { connection, filter, targets } = this.#selection;
    const { records } = connection.feature(Tracker);
    const since = this.#historyReadAt - CLOCK_MARGIN_MS;
    this.#historyReadAt = Date.now();
    const outcomes = connection.isOwnStateStore && outcomesOf(connection.backend);
    const others = [...targets.values(), ...(outcomes ? (await outcomes.oldest()).records : [])];
    for (const queue of filter.queues ?? this.#queues.union(new Set(others.map((each) => each.queue)))) {
      const group = records.groupOf(queue, 'succeeded');
      for await (const { views } of eachPage(({ cursor }) => records.list(group, HISTORY_PAGE, cursor))) {
        const place = { type: 'status', isOwn: true } as const;
        await this.#selection.consider(
          views.flatMap(({ id, value }): Seen[] => (value ? [[sightingOfStatus(id, value), place]] : [])),
        );
        if (views.some(({ value }) => (value?.finishedAt ?? Infinity) < since)) break;
      }
    }
  }

  /** Selects the children of these jobs. A parent that has ended may no longer know them, but their statuses name it. */
  async readChildren(parents: ReadonlySet<string>): Promise<void> {
    for await (const records of recordPages(await this.#store.scans(), this.#options.signal)) {
      for (const record of records) {
        if (!isStatus(record) || !record.value.includes('"parent":"')) continue;
        const status = statusIn(record);
        if (status?.parent === undefined || !parents.has(status.parent)) continue;
        if (this.#selection.targets.get(record.name)?.links.parent === undefined)
          this.#selection.add(record.name, status.queue, sightingOfStatus(record.name, status).links);
      }
    }
  }

  /** Expired records are stored until a worker deletes them. So is the output of a job without a status, which no filter can match. */
  async removeExpired(): Promise<void> {
    const { outputs } = this.#selection.connection.feature(Tracker);
    for (const ids of inParts(this.#jobsWithOutput, { maxCount: HISTORY_PAGE }))
      await Promise.all(ids.map((id) => outputs.deleteUnlessKept(id)));
    await deleteInBatches(DELETE_LIMIT, (limit) => this.#store.removeExpired(limit));
  }

  async #readOutcomes(): Promise<void> {
    const { connection, filter } = this.#selection;
    const outcomes = connection.isOwnStateStore && outcomesOf(connection.backend);
    if (!outcomes) return;
    const scans = await outcomeScans(outcomes, () => '', { queues: filter.queues, includesExpired: true });
    for await (const records of recordPages(scans, this.#options.signal))
      await this.#selection.consider(
        records.flatMap((record) => this.#inStatus(record, { type: 'outcome' })),
      );
  }

  /** A worker can move a result or a failure from a journal that the scan has yet to reach into a part that it has passed. */
  async #readBusyBatches(): Promise<void> {
    const { records } = this.#selection.connection.feature(Batches);
    const read = async (batch: string): Promise<void> => {
      for await (const parts of records.pagesOfParts(batch))
        await this.#selection.consider(parts.flatMap((part) => this.#inBatchPart(part)));
    };
    for (const batches of inParts(this.#busyBatches, { maxCount: BATCHES_AT_ONCE }))
      await Promise.all(batches.map(read));
  }

  #sightingsIn(record: ScannedRecord): Seen[] {
    const { timers, storedName } = this.#selection.connection;
    const { kind, name, group } = record;
    if (kind === OUTPUT_KIND) this.#jobsWithOutput.add(name.slice(0, name.indexOf(':')));
    // The names of schedules have no prefix.
    if (kind === timers.kind) return name.startsWith(TIMER_PREFIX) ? this.#inTimer(record) : [];
    const isForeign = isStatus(record)
      ? group !== null && !group.startsWith(`${storedName}:`)
      : isTimerKind(kind) || (kind === 'stored-name' && name !== storedName);
    this.#isShared ||= isForeign;
    if (isForeign) return [];
    if (isStatus(record)) return this.#inStatus(record);
    const noted = kind === SUCCESSOR_KIND ? null : sightingOfBullMq(record);
    return noted ? [[noted, { type: 'queue' }]] : this.#inBatchPart(record);
  }

  async #eraseSuccessor(record: ScannedRecord): Promise<void> {
    const seen = sightingOfBullMq(record);
    if (seen === null || !this.#selection.selects(seen)) return;
    if (!this.#options.dryRun) await deleteSuccessor(this.#selection.connection, record.name);
    this.successors += 1;
  }

  #inStatus(record: ScannedRecord, place?: Place): Seen[] {
    const status = statusIn(record);
    if (status === null) return this.#unreadable(record);
    const { storedName } = this.#selection.connection;
    if (isErased(status) || (status.connection ?? storedName) !== storedName) return [];
    this.#queues.add(status.queue);
    const isOwn = isFinished(status.state) || status.connection !== undefined;
    return [[sightingOfStatus(record.name, status), place ?? { type: 'status', isOwn }]];
  }

  #inTimer(record: ScannedRecord): Seen[] {
    const { name } = record;
    const batch = batchBusySince(record, this.#historyReadAt - CLOCK_MARGIN_MS);
    if (batch !== null) this.#busyBatches.add(batch);
    if (!/"(header|owner)":/.test(record.value)) return [];
    const value: unknown = orUndefined(() => JSON.parse(record.value));
    if (value === undefined) return this.#unreadable(record);
    const { state } = value as { readonly state?: string };
    const isRun = name.startsWith(STEPS_PREFIX);
    const fields = isRun && state === 'parked' ? { parkedFor: '' } : {};
    // These two have their own ways to end.
    const isFinal = name.startsWith(STOPPED_PREFIX) || name.startsWith(BATCH_PREFIX);
    const place: Place = isFinal
      ? { type: 'batch', isOwn: true }
      : { type: 'timer', name, isQueued: isRun && state === 'queued' };
    const journal = resultsInJournal(record, value);
    const sightings = [
      ...templatesIn(value).map((template) =>
        sightingOfTemplate(template, { ...fields, ...failureIn(template) }),
      ),
      ...(journal ? sightingsOfResults(journal) : []),
    ];
    return sightings.map((seen) => [seen, place]);
  }

  #inBatchPart(record: Pick<ScannedRecord, 'kind' | 'name' | 'value'>): Seen[] {
    const data = dataInPart(record);
    if (data === 'unreadable') return this.#unreadable(record);
    if (data === null) return [];
    const sightings = [
      ...data.copies.map((copy) => sightingOfTemplate(copy, failureIn(copy))),
      ...sightingsOfResults(data),
    ];
    return sightings.map((seen) => [seen, { type: 'batch', isOwn: false }]);
  }

  #unreadable({ name, value }: Pick<ScannedRecord, 'name' | 'value'>): [] {
    this.#selection.noteUnreadable(name, value);
    return [];
  }

  /** Neither an unfinished status nor a part of a batch names its connection. Only the job's other places can tell. */
  async #dropForeign(): Promise<void> {
    const { targets, connection } = this.#selection;
    const { backend } = connection;
    const dropUnlessOwn = async ({ id, queue, links: { batch } }: Target): Promise<void> => {
      const found = batch
        ? (await connection.feature(Batches).records.find(batch.id)).value
        : canBrowse(backend) && (await backend.findJob(queue, id));
      if (!found) targets.delete(id);
    };
    const unsure = this.#isShared ? [...targets.values()].filter(({ isOwn }) => !isOwn) : [];
    for (const part of inParts(unsure, { maxCount: DELETE_LIMIT }))
      await Promise.all(part.map(dropUnlessOwn));
  }
}

function isStatus({ kind }: ScannedRecord): boolean {
  return kind === STATUS_KIND || kind === UNSETTLED_KIND;
}

function statusIn({ value }: ScannedRecord): JobRecord | null {
  const status = orUndefined(() => JSON.parse(value) as JobRecord | null);
  return typeof status?.state === 'string' ? status : null;
}

function failureIn(template: JobTemplate): Partial<JobSummary> {
  const { error, failedAt } = template as Partial<MemberFailure>;
  return error ? { state: 'failed', error, finishedAt: new Date(failedAt ?? 0) } : {};
}
