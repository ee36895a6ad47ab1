import * as v from 'valibot';
import { NAME, parseArgument, QueueConfigurationException, settingOf } from '../../contract/index.js';
import { packageVersion } from '../../internal/app-version.js';
import { Batchers } from '../../internal/batcher.js';
import { within } from '../../internal/deadline.js';
import { eachPage } from '../../internal/each-page.js';
import { type EntriesOf, positive, strictOptions } from '../../internal/options.js';
import { randomText } from '../../internal/random.js';
import { type Feature, inParts, mapInParts, type QueueConnection } from '../../queue/index.js';
import { Records } from '../../state/index.js';
import { errorFields, type WorkerContext, type WorkerFeature } from '../../worker/index.js';
import { type Activity, activityOf, type ActivityRecord, mergedActivity, periodsSince } from './activity.js';
import { sumOfBreakdowns } from './breakdown.js';
import { notedErasure, remainingMs } from './erased-samples.js';
import { FleetClasses } from './fleet-classes.js';
import {
  type ErrorSample,
  HOUR_MS,
  hourOf,
  type HourRecord,
  mergedHour,
  mergedRecent,
  METRICS_KEPT_MS,
  metricsOf,
  MINUTE_MS,
  type QueueMetrics,
  RECENT_MS,
  type RecentRecord,
  SLICE_MS,
  type Unmerged,
} from './metrics.js';
import { hourIdOf, Recorder, unmergedOf } from './recorder.js';
import { leftNow, NOT_LEFT, WATCHED_QUEUES, type WatchedQueue, watchedNow } from './watched-queues.js';
import {
  Heartbeat,
  LISTED_MS,
  servedQueues,
  TICK_MS,
  type WorkerInfo,
  workerInfoOf,
  type WorkerRecord,
  workerRecordType,
  WORKERS_GROUP,
} from './worker-record.js';

/** A new worker measures the depth of its queues early. */
const FIRST_MERGE_MS = 10_000;
const STOP_WAIT_MS = 5_000;
const QUEUES = 'queues';
/** The workers of the BullMQ classes always note their queues. This separate record does not turn monitoring on. */
export const BULLMQ_QUEUES = 'bullmq-queues';
/** These records can have tens of kilobytes, and a large reply would block Redis. */
const READ_SIZE = 25;

/** The options of `QueueAdmin.metrics()`. Both are rounded up to whole minutes. */
export interface MetricsOptions {
  /** How far back to look, up to seven days. Defaults to one hour. */
  readonly sinceSeconds?: number | undefined;
  /** The length of each period. Defaults to a sixtieth of `sinceSeconds`. */
  readonly stepSeconds?: number | undefined;
}

const PERIOD = positive('seconds', METRICS_KEPT_MS / 1_000);
const METRICS_OPTIONS = strictOptions({
  sinceSeconds: v.optional(PERIOD, 3_600),
  stepSeconds: v.optional(PERIOD),
} satisfies EntriesOf<MetricsOptions>);

/** What the records of the workers say. */
export interface Fleet {
  readonly workers: WorkerInfo[];
  /** The workers that have stopped reporting, including those that have left `workers`. */
  readonly silent: WorkerInfo[];
  readonly unmerged: Unmerged[];
}

/** The records of one connection's workers and of the history of its queues. */
export class Monitoring implements WorkerFeature {
  readonly #connection: QueueConnection;
  readonly #workers: Records<WorkerRecord>;
  readonly #hours: Records<HourRecord>;
  readonly #recent: Records<RecentRecord>;
  readonly #activity: Records<ActivityRecord>;
  /** The histories of many queues share one read of the workers. */
  #shared: { readonly fleet: Promise<Fleet>; readonly until: number } | null = null;
  readonly #queues: Records<readonly WatchedQueue[]>;
  /** That record grows with the queues, so the callers of one tick decode it once. */
  readonly #watched = new Batchers<void, readonly WatchedQueue[] | null>((record) => ({
    send: async (callers) => {
      const { value } = await this.#queues.read(record);
      return callers.map(() => value);
    },
  }));

  constructor(connection: QueueConnection) {
    const client = () => connection.state('Monitoring');
    const kind = `monitoring:${connection.storedName}`;
    const storage = () => ({ expires: { inMs: METRICS_KEPT_MS } });
    const list = v.custom(Array.isArray);
    this.#connection = connection;
    this.#workers = new Records(client, workerRecordType(kind));
    this.#hours = new Records(client, {
      kind,
      prefix: 'hour:',
      schema: v.object({ minutes: v.object({}), jobs: list, merged: list }),
      storage,
    });
    this.#recent = new Records(client, {
      kind,
      prefix: 'recent:',
      schema: v.object({ slices: v.object({}), merged: list, errors: list }),
      storage: (value) => ({ expires: { inMs: Math.max(RECENT_MS, remainingMs(METRICS_KEPT_MS, value)) } }),
    });
    this.#activity = new Records(client, {
      kind,
      prefix: 'activity:',
      schema: v.object({ periods: list, merged: list, interrupted: list }),
      storage,
    });
    this.#queues = new Records(client, { kind, schema: WATCHED_QUEUES, storage });
  }

  get needsStateStore(): string | undefined {
    return this.#connection.settings.monitoring ? 'The option `monitoring`' : undefined;
  }

  inWorker(worker: WorkerContext): Feature {
    const { settings, hasStateStore, keyring } = this.#connection;
    if (!hasStateStore) return {};
    const id = randomText(6, 'hex');
    // Other workers may report although this one does not.
    const classes = new FleetClasses(id, worker.options, async () => (await this.fleet()).workers);
    const hasWorkerFor = classes.hasWorkerFor.bind(classes);
    if (!settings.monitoring) return { hasWorkerFor };
    const appVersion = settings.appVersion ?? packageVersion();
    const recorder = new Recorder(
      this.#connection,
      { hours: this.#hours, recent: this.#recent, activity: this.#activity },
      { id, name: worker.options.name, version: appVersion },
    );
    const heartbeat = new Heartbeat(this.#workers, id, worker, recorder, appVersion, keyring.report);
    let warnedAt = -Infinity;
    const warn = (error: unknown): void => {
      if (worker.stopped.aborted || performance.now() - warnedAt < MINUTE_MS) return;
      warnedAt = performance.now();
      worker.log.worker('warn', 'worker.monitoring-failed', errorFields(error));
    };
    const watch = this.#queueWatch(id, worker);
    let noting: Promise<void> | undefined;
    // The record goes first. Of two workers that stop at once, at least one then sees that it is the last.
    const leave = (): Promise<void> => Promise.all([heartbeat.end(), noting]).then(watch.leave);
    let mergeAt = performance.now() + FIRST_MERGE_MS;
    const merge = async (): Promise<void> => {
      mergeAt = Infinity;
      await recorder
        .sample(
          worker.options.queues,
          worker.running().map(({ job }) => job.queue),
        )
        .catch(warn);
      if (!worker.stopped.aborted) await recorder.merge().catch(warn);
      mergeAt = performance.now() + MINUTE_MS * (0.8 + Math.random() * 0.15);
    };
    return {
      hasWorkerFor,
      afterRun: (delivery, verdict) => recorder.measure(delivery, verdict),
      afterSettle: (delivery, verdict) => recorder.count(delivery, verdict),
      async periodicTask() {
        // A slow request must not delay the heartbeat, which would take that for a blocked event loop.
        if (performance.now() >= mergeAt) void merge();
        noting ??= watch
          .note()
          .catch(warn)
          .finally(() => (noting = undefined));
        return (await heartbeat.tick().catch(warn)) ?? TICK_MS;
      },
      async beforeStop() {
        const operations = [
          recorder.merge().catch(() => recorder.merge()),
          ...(worker.stopping.aborted ? [leave()] : []),
        ];
        await Promise.all(operations.map((operation) => within(STOP_WAIT_MS, operation).catch(warn)));
      },
    };
  }

  /** Keeps the record of the queues in line with what one worker watches. */
  #queueWatch(id: string, worker: WorkerContext): Record<'note' | 'leave', () => Promise<void>> {
    let noted = '';
    let watched: readonly string[] = [];
    return {
      note: async () => {
        const { queues } = worker.options;
        const outline = [hourOf(Date.now()), ...queues].join();
        if (outline === noted || worker.stopping.aborted) return;
        const dropped = new Set(watched).difference(new Set(queues));
        watched = [...queues, ...dropped];
        await this.noteQueues(queues);
        await this.#leaveQueues(id, [...dropped]);
        [noted, watched] = [outline, queues];
      },
      leave: async () => {
        await this.#leaveQueues(id, watched);
        watched = [];
      },
    };
  }

  /** A reader such as the CLI need not have the option itself. */
  async isOn(): Promise<boolean> {
    return (
      this.#connection.hasStateStore &&
      (this.#connection.settings.monitoring || (await this.queues()).length > 0)
    );
  }

  /** Returns the queues that monitored workers have watched in the last week. */
  async queues(record = QUEUES): Promise<string[]> {
    if (!this.#connection.hasStateStore) return [];
    return (await this.#watched.of(record).add())?.map(([name]) => name) ?? [];
  }

  async workers(): Promise<WorkerInfo[]> {
    await this.assertOn('The list of workers');
    return (await this.fleet()).workers;
  }

  fleet(): Promise<Fleet> {
    this.#shared = { fleet: this.#readFleet(), until: performance.now() + TICK_MS };
    return this.#shared.fleet;
  }

  #sharedFleet(): Promise<Fleet> {
    return this.#shared && performance.now() < this.#shared.until ? this.#shared.fleet : this.fleet();
  }

  async #readFleet(): Promise<Fleet> {
    const fleet: Fleet = { workers: [], silent: [], unmerged: [] };
    for await (const page of eachPage(({ cursor }) => this.#workers.list(WORKERS_GROUP, READ_SIZE, cursor))) {
      for (const view of page.views) {
        const worker = workerInfoOf(view.id, view);
        if (worker && view.now - Number(worker.seenAt) < LISTED_MS) fleet.workers.push(worker);
        if (worker?.state === 'silent') fleet.silent.push(worker);
        if (view.value?.unmerged) fleet.unmerged.push(view.value.unmerged);
      }
    }
    return fleet;
  }

  async metrics(queue: string, options: MetricsOptions): Promise<QueueMetrics> {
    parseArgument('metrics(): queue', NAME, queue);
    const { sinceSeconds, stepSeconds = sinceSeconds / 60 } = parseArgument(
      'metrics()',
      METRICS_OPTIONS,
      options,
    );
    const read = await this.#historyReader(
      wholeMinutes(sinceSeconds * 1_000),
      wholeMinutes(stepSeconds * 1_000),
    );
    return this.withBreakdown(await read(queue));
  }

  async withBreakdown(metrics: QueueMetrics): Promise<QueueMetrics> {
    const { periods } = await this.#activityOf(metrics.queue);
    return { ...metrics, breakdown: sumOfBreakdowns(periodsSince(periods, Number(metrics.total.from))) };
  }

  async activities(queues: readonly string[]): Promise<Map<string, Activity>> {
    const all = new Map<string, Activity>();
    await mapInParts(queues, READ_SIZE, async (queue) => all.set(queue, await this.#activityOf(queue)));
    return all;
  }

  async #activityOf(queue: string): Promise<Activity> {
    const unmerged = await this.#unmergedOf(queue);
    return activityOf(mergedActivity((await this.#activity.read(queue)).value, unmerged, Date.now()));
  }

  async #unmergedOf(queue: string): Promise<Unmerged[]> {
    return (await this.#sharedFleet()).unmerged.map((each) => unmergedOf(queue, each));
  }

  /** Returns the `errors` of `metrics()` without reading the history. */
  async errors(queue: string, sinceSeconds: number): Promise<ErrorSample[]> {
    const unmerged = await this.#unmergedOf(queue);
    const { errors } = mergedRecent((await this.#recent.read(queue)).value, unmerged, Date.now());
    return errors.filter(({ at }) => at >= Date.now() - sinceSeconds * 1_000);
  }

  /** Returns every stored sample of these queues, or of all. The workers are read first, so a merge cannot hide one. */
  async samples(queues: readonly string[] | null): Promise<ErrorSample[]> {
    const { reported, known } = await this.#placesOfSamples(queues);
    const all = [...reported];
    for (const part of inParts(known, { maxCount: READ_SIZE }))
      for (const { value } of await Promise.all(part.map((queue) => this.#recent.read(queue))))
        all.push(...(value?.errors ?? []));
    return [...new Map(all.map((each) => [JSON.stringify(each), each])).values()];
  }

  /** Deletes the samples of these queues, or of all, except the stored ones of the jobs in `keep`. See erased-samples.ts. */
  async eraseSamples(queues: readonly string[] | null, keep: readonly string[]): Promise<void> {
    const { workers, reported, known } = await this.#placesOfSamples(queues);
    const keptIds = new Set(keep);
    const stays = ({ id, queue }: ErrorSample): boolean =>
      keptIds.has(id) || queues?.includes(queue) === false;
    const eraseInWorker = (id: string): Promise<unknown> =>
      this.#workers.update(id, (stored, view) => {
        if (!stored?.unmerged) return undefined;
        const errors = stored.unmerged.errors.filter(stays);
        return { ...stored, unmerged: { ...stored.unmerged, errors }, ...notedErasure(view, errors, queues) };
      });
    const toMerge = Map.groupBy(reported.filter(stays), ({ queue }) => queue);
    const eraseInQueue = (queue: string): Promise<unknown> =>
      this.#recent.update(queue, (stored, view) => {
        const errors = stored?.errors.filter(stays) ?? [];
        const note = notedErasure(view, [...errors, ...(toMerge.get(queue) ?? [])]);
        return { slices: {}, merged: [], ...stored, errors, ...note };
      });
    await mapInParts(workers, READ_SIZE, eraseInWorker);
    await mapInParts(known, READ_SIZE, eraseInQueue);
    this.#shared = null;
  }

  /** The ids of all monitored workers, the samples in their records, and the queues that may have or get samples. */
  async #placesOfSamples(queues: readonly string[] | null) {
    if (!this.#connection.hasStateStore) return { workers: [], reported: [], known: [] };
    const { workers, silent, unmerged } = await this.#readFleet();
    const samples = unmerged.flatMap(({ errors }) => errors);
    const known = new Set([
      ...(await this.queues()),
      ...[...workers, ...silent].flatMap((worker) => worker.queues.map(({ name }) => name)),
      ...samples.map(({ queue }) => queue),
    ]);
    const wanted = queues === null ? known : known.intersection(new Set(queues));
    return {
      workers: unmerged.map(({ worker }) => worker),
      reported: samples.filter(({ queue }) => wanted.has(queue)),
      known: [...wanted],
    };
  }

  /** The history of several queues in 60 periods, without their breakdowns. */
  async histories(queues: readonly string[], sinceSeconds = 3_600): Promise<QueueMetrics[]> {
    const read = await this.#historyReader(sinceSeconds * 1_000, (sinceSeconds * 1_000) / 60);
    return mapInParts(queues, READ_SIZE, read);
  }

  /** The workers are read first. A count that is merged meanwhile is then seen twice, which its serial shows. */
  async #historyReader(sinceMs: number, periodMs: number): Promise<(queue: string) => Promise<QueueMetrics>> {
    await this.assertOn('The history of a queue');
    const [fleet, watched] = await Promise.all([this.#sharedFleet(), this.#watched.of(QUEUES).add()]);
    const unitMs = Math.min(periodMs, MINUTE_MS);
    const to = (Math.floor(Date.now() / unitMs) + 1) * unitMs;
    return async (queue) => {
      const unmerged = fleet.unmerged.map((each) => unmergedOf(queue, each));
      const hours = new Map<number, HourRecord>();
      const readHour = async (hour: number): Promise<unknown> =>
        hours.set(hour, mergedHour((await this.#hours.read(hourIdOf(queue, hour))).value, hour, unmerged));
      const [{ value }] = await Promise.all([
        this.#recent.read(queue),
        periodMs > SLICE_MS && forEachHour(to - sinceMs, readHour),
      ]);
      const since = watched?.find(([name]) => name === queue)?.[2];
      return {
        ...metricsOf(queue, hours, mergedRecent(value, unmerged, Date.now()), {
          from: to - sinceMs,
          to,
          periodMs,
        }),
        monitoredSince: since === undefined ? null : new Date(since),
      };
    };
  }

  async clear(queue: string): Promise<void> {
    parseArgument('clearMetrics(): queue', NAME, queue);
    const { workers, unmerged } = await this.fleet();
    // Without the marks of its merges, the counts in a worker's report would look new.
    const keepsMarks = (stored: HourRecord | RecentRecord | ActivityRecord): boolean =>
      stored.merged.some(([id]) => unmerged.some(({ worker }) => worker === id));
    await forEachHour(Date.now() - METRICS_KEPT_MS - HOUR_MS, (hour) =>
      this.#hours.update(hourIdOf(queue, hour), (stored) =>
        stored && keepsMarks(stored) ? { ...stored, minutes: {}, jobs: [] } : null,
      ),
    );
    await this.#recent.update(queue, (stored) =>
      stored && (keepsMarks(stored) || stored.erased) ? { ...stored, slices: {}, errors: [] } : null,
    );
    await this.#activity.update(queue, (stored) =>
      stored && keepsMarks(stored) ? { ...stored, periods: [], interrupted: [] } : null,
    );
    const isWatched = servedQueues(workers).has(queue);
    await this.#queues.update(QUEUES, (stored) => {
      const others = stored?.filter(([name]) => name !== queue);
      return isWatched ? [[queue, hourOf(Date.now()), Date.now(), NOT_LEFT], ...(others ?? [])] : others;
    });
  }

  /** `subject` begins the error. */
  async assertOn(subject: string): Promise<void> {
    if (await this.isOn()) return;
    const { backend, description, hasStateStore, storedName } = this.#connection;
    const needsOther = !hasStateStore && !backend.capabilities.stateStore;
    throw new QueueConfigurationException(
      `${subject} needs monitoring, but no worker of ${description} has reported yet. Set ` +
        `${settingOf(backend, 'monitoring', true)}, and start or restart the workers. If they have it already, check that ` +
        `their stored name is "${storedName}".` +
        (needsOther
          ? ` Also set ${settingOf(backend, 'stateStore')} to the name of a SQL or Redis connection.`
          : ''),
    );
  }

  async noteQueues(queues: readonly string[], record = QUEUES): Promise<void> {
    await this.#queues.update(record, (stored) => watchedNow(stored, queues, Date.now()));
  }

  /** Notes the queues that no other worker watches, so that they are not taken for those of a crashed worker. */
  async #leaveQueues(workerId: string, queues: readonly string[]): Promise<void> {
    if (queues.length === 0) return;
    const others = (await this.#readFleet()).workers.filter(({ id }) => id !== workerId);
    const left = new Set(queues).difference(servedQueues(others));
    if (left.size > 0) await this.#queues.update(QUEUES, (stored) => leftNow(stored, left, Date.now()));
  }

  /** Returns when the last worker of each queue has left it, or `NOT_LEFT`. */
  async departures(): Promise<Map<string, number>> {
    const watched = (await this.#queues.read(QUEUES)).value ?? [];
    return new Map(watched.flatMap(([queue, , , leftAt]) => (leftAt === undefined ? [] : [[queue, leftAt]])));
  }
}

function wholeMinutes(ms: number): number {
  return Math.ceil(ms / MINUTE_MS) * MINUTE_MS;
}

async function forEachHour(from: number, visit: (hour: number) => Promise<unknown>): Promise<void> {
  const hours = Array.from(
    { length: hourOf(Date.now()) - hourOf(from) + 1 },
    (_, index) => hourOf(from) + index,
  );
  await mapInParts(hours, READ_SIZE, visit);
}
