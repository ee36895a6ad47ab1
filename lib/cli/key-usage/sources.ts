// Finds every list of a connection that can hold a ciphertext, and says which ones cannot be read.
import { failedSource, knownQueues, queuedSource, type Source } from '../../api/index.js';
import {
  type BrowsingBackend,
  canBrowse,
  canListQueues,
  type FailedJobsBackend,
  hasStateStore,
  isBuiltIn,
  isBuiltInStore,
  type JobState,
  keepsFailedJobs,
  MAX_FAILED_SCAN,
  outcomesOf,
  type QueueBackend,
  retentionOf,
  type StoredFailedJob,
  type StoredJob,
} from '../../contract/index.js';
import { entryOf, isNamedLikeOutbox, outboxOf } from '../../features/outbox/index.js';
import { outcomeScans } from '../../features/tracking/index.js';
import { formatCount } from '../../internal/format.js';
import type { Awaitable } from '../../state/index.js';
import type { QueueConnection } from '../../queue/index.js';
import { mayMissStore } from '../connections.js';
import type { DataKind, StoredData } from './data-kinds.js';
import { dataInRecord } from './records.js';

const KIND_OF_STATE = { delayed: 'delayed', ready: 'ready', reserved: 'running' } as const;
const STATES = Object.keys(KIND_OF_STATE) as JobState[];

/** A job or a record as it is stored. */
export interface StoredText {
  readonly id: string;
  readonly body: string;
  describe(): Awaitable<StoredData>;
}

export interface TextSource {
  /** Names the list if it cannot be read. */
  readonly label: string;
  readonly read: Source<StoredText>;
  /** Returns the jobs that were pushed last, which `read` reaches last. */
  readNewest?(limit: number): Promise<readonly StoredText[]>;
}

/** A place that may hold ciphertexts, but was not read. */
export interface Gap {
  readonly label: string;
  readonly reason: string;
  readonly fix?: string;
}

/** Finds the lists of one place. A rejection leaves a gap with this label. */
export interface Place {
  readonly label: string;
  open(): Promise<readonly (TextSource | Gap)[]>;
}

/** `named` adds to the queues of a backend that cannot list them. */
export function placesOf(connection: QueueConnection, named: readonly string[]): Place[] {
  return [
    { label: 'the state store', open: () => recordSources(connection) },
    { label: 'the outbox', open: async () => outboxSources(connection) },
    { label: 'the waiting jobs', open: () => queuedSources(connection, named) },
    { label: 'the failed jobs', open: () => failedSources(connection, named) },
  ];
}

async function recordSources(connection: QueueConnection): Promise<(TextSource | Gap)[]> {
  const label = 'the state store';
  const { backend, stateBackend, stateStoreName } = connection;
  if (stateBackend === null && stateStoreName !== null) return [{ label, reason: 'it could not be opened' }];
  // The application may keep its state on the same server, and say so only in its code.
  const holder = stateBackend ?? (mayMissStore(connection) ? backend : null);
  if (holder === null || !hasStateStore(holder)) return [];
  const store = holder.stateStore();
  if (!isBuiltInStore(store)) return [{ label, reason: 'a custom store cannot list all its records' }];
  const scans = await store.scans();
  const outcomes = outcomesOf(holder);
  // Outcomes belong to the connection that has their queues.
  const owner = holder === backend ? connection.storedName : '';
  const ofOutcomes = outcomes ? await outcomeScans(outcomes, (queue) => `${owner}:${queue}:succeeded`) : [];
  return [...scans, ...ofOutcomes].map((scan) => ({
    label,
    async read(page) {
      const { records, cursor } = await scan(page);
      const jobs = records.map((record) => ({
        id: record.name,
        body: record.value,
        describe: () => dataInRecord(connection, record),
      }));
      return { jobs, cursor };
    },
  }));
}

function outboxSources(connection: QueueConnection): (TextSource | Gap)[] {
  const label = 'the outbox';
  if (connection.settings.outbox === undefined) return [];
  const outbox = outboxOf(connection);
  if (outbox === null) return [{ label, reason: 'it could not be opened' }];
  const { backend, queue } = outbox;
  const rows = STATES.map((state) => sourceOfQueued(label, backend, queue, state, 'outbox'));
  return hasFailedJobs(backend) ? [...rows, sourceOfFailed(label, backend, queue, 'outbox-failed')] : rows;
}

async function queuedSources(
  connection: QueueConnection,
  named: readonly string[],
): Promise<(TextSource | Gap)[]> {
  const label = 'the waiting jobs';
  const { backend, driver } = connection;
  if (!canBrowse(backend)) {
    const reason = `the ${driver} backend shows a job only by delivering it`;
    const fix = 'keep the key until every job that was pushed with it has run or is deleted';
    return [{ label, reason, fix }];
  }
  const isListed = canListQueues(backend);
  const queues = new Set([...named, ...(isListed ? await backend.queues() : await guessQueues(connection))]);
  const sources = [...queues].flatMap((queue) =>
    STATES.map((state) => sourceOfQueued(label, backend, queue, state, kindIn(queue, KIND_OF_STATE[state]))),
  );
  return isListed ? sources : [...sources, unlistedQueues(connection)];
}

async function failedSources(
  connection: QueueConnection,
  named: readonly string[],
): Promise<(TextSource | Gap)[]> {
  const label = 'the failed jobs';
  const { backend } = connection;
  const { failedJobs } = backend.capabilities;
  if (failedJobs === 'elsewhere') {
    const fix = 'retry or delete the jobs in the dead-letter queue';
    return [{ label, reason: 'they are in a dead-letter queue', fix }];
  }
  if (!hasFailedJobs(backend)) return [];
  if (failedJobs !== 'scan') {
    const queues = (await backend.failedQueues?.()) ?? [undefined];
    return queues.map((queue) => sourceOfFailed(label, backend, queue, kindIn(queue, 'failed')));
  }
  const sources: (TextSource | Gap)[] = [unlistedQueues(connection)];
  for (const queue of new Set([...named, ...(await guessQueues(connection))])) {
    const { failed } = await backend.count(queue);
    if (failed !== 0) sources.push(sourceOfFailed(label, backend, queue, 'failed'));
    if ((failed ?? 0) > MAX_FAILED_SCAN) {
      const reason = `only the oldest ${formatCount(MAX_FAILED_SCAN)} can be listed`;
      sources.push({ label: `the newer failed jobs of "${queue}"`, reason });
    }
  }
  return sources;
}

/** Failed jobs outlast the option `failedJobs: false`, and a built-in backend can still list them. */
function hasFailedJobs(backend: QueueBackend): backend is FailedJobsBackend {
  return keepsFailedJobs(backend) || isBuiltIn(backend);
}

function guessQueues(connection: QueueConnection): Promise<string[]> {
  return knownQueues(connection).catch(() => []);
}

function unlistedQueues({ driver }: QueueConnection): Gap {
  return {
    label: 'the queues that neither --queue nor a monitored worker names',
    reason: `the ${driver} backend cannot list them`,
  };
}

function kindIn(queue: string | undefined, kind: DataKind): DataKind {
  return queue !== undefined && isNamedLikeOutbox(queue) ? 'foreign' : kind;
}

function sourceOfQueued(
  label: string,
  backend: BrowsingBackend,
  queue: string,
  state: JobState,
  kind: DataKind,
): TextSource {
  const textOf = ({ id, body, dueAt }: StoredJob): StoredText => ({
    id,
    body: decoded(body),
    describe: () => ({
      kind,
      queue: entryOf({ body })?.queue ?? queue,
      time: state === 'delayed' ? dueAt?.getTime() : null,
    }),
  });
  return {
    label,
    read: mapped(queuedSource(backend, queue, state), textOf),
    async readNewest(limit) {
      if (!isBuiltIn(backend)) return [];
      const { items } = await backend.lists.newestJobs(queue, state, { after: undefined, limit });
      return items.map(({ item }) => textOf(item));
    },
  };
}

function sourceOfFailed(
  label: string,
  backend: FailedJobsBackend,
  onlyQueue: string | undefined,
  kind: DataKind,
): TextSource {
  const textOf = ({ id, body, queue, failedAt }: StoredFailedJob): StoredText => ({
    id,
    body: decoded(body),
    describe() {
      const { maxAgeSeconds = Infinity } = retentionOf(backend.failedJobsRetention ?? null, queue) ?? {};
      return {
        kind,
        queue: entryOf({ body })?.queue ?? queue,
        time: failedAt.getTime() + maxAgeSeconds * 1_000,
      };
    },
  });
  return { label, read: mapped(failedSource(backend, onlyQueue), textOf) };
}

function mapped<Job>(source: Source<Job>, textOf: (job: Job) => StoredText): Source<StoredText> {
  return async (page) => {
    const { jobs, cursor } = await source(page);
    return { jobs: jobs.map(textOf), cursor };
  };
}

/** A ciphertext is ASCII, so the encoding of the other bytes does not matter. */
function decoded(body: string | Uint8Array): string {
  return typeof body === 'string' ? body : Buffer.from(body).toString('latin1');
}
