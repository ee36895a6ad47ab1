import { NestFactory } from '@nestjs/core';
import {
  type BackendFactory,
  KinetisQueueModule,
  Queue,
  type StateStore,
  type StateStoreBackend,
} from '../../../lib/index.js';
import { redis } from '../../../lib/redis.js';
import { sql } from '../../../lib/sql.js';
import type { FaultConnection, FeatureSetup } from '../app/fault-environment.js';
import type { FeatureState, RunFacts } from '../checker/evidence.js';
import type { HistoryEntry } from '../history/entries.js';
import { NEEDS_NOTHING } from '../scenario.js';
import type { DirectQueue, FaultTarget, TargetName } from '../target.js';
import { redisTarget } from '../targets/redis.target.js';
import { sqliteTarget } from '../targets/sqlite.target.js';

const SQL_TARGETS: readonly TargetName[] = ['sqlite', 'postgres', 'mariadb'];
/** These keep their state in the shared Redis server. */
export const BROKERS: readonly TargetName[] = ['rabbitmq', 'rabbitmq-quorum', 'sqs'];

const TIMER_KIND = 'timer:default';
const STOPPED_PREFIX = 'kinetis:steps-stopped:';
const OUTBOX_QUEUE = 'kinetis-outbox-default';
/** A finished batch is due at the end of its retention, in a day. Anything that is due sooner is unfinished work. */
const SOON_MS = 3_600_000;

/**
 * The state store and the outbox of a run with the features on. A target that is not SQL gets an outbox in SQLite, which is
 * also the state store of memory. Server and network faults reach only the target's own server.
 */
export class FeatureServers {
  readonly setup: FeatureSetup;
  #reader: ReturnType<typeof openReader> | null = null;
  #outboxQueue: Promise<DirectQueue> | undefined;

  private constructor(
    private readonly target: FaultTarget,
    private readonly outbox: FaultTarget | null,
    private readonly store: FaultTarget | null,
    limit: number | null,
  ) {
    const connection = outbox && connectionOf(outbox);
    const file = (connection?.options as { connection: { file: string } } | undefined)?.connection.file ?? '';
    this.setup = {
      stateStore: store === null ? target.name !== 'memory' || 'outbox' : 'state',
      state: store && connectionOf(store),
      outbox: connection && { connection, file },
      limit,
    };
  }

  static async open(target: FaultTarget, limit: number | null): Promise<FeatureServers> {
    const options = { needs: NEEDS_NOTHING, leaseSeconds: target.leaseSeconds };
    const outbox = SQL_TARGETS.includes(target.name) ? null : await sqliteTarget.open(options);
    const store = BROKERS.includes(target.name) ? await redisTarget.open(options) : null;
    return new FeatureServers(target, outbox, store, limit);
  }

  /** Reads the status of every job and batch that the history names, and the work that is left. */
  async facts(entries: readonly HistoryEntry[]): Promise<RunFacts['features']> {
    return { limit: this.setup.limit, state: await this.#read(entries) };
  }

  async #read(entries: readonly HistoryEntry[]): Promise<FeatureState | null> {
    try {
      const holder = this.store ?? (this.target.name === 'memory' ? this.outbox : null) ?? this.target;
      const { queue, store } = await (this.#reader ??= openReader(connectionOf(holder)));
      const counts = await (await (this.#outboxQueue ??= this.outbox?.open()))?.backend.count(OUTBOX_QUEUE);
      const ids = idsIn(entries);
      const jobs = await statuses(ids.jobs, (id) => queue.job(id).status());
      await postponeRetention(store, jobs, entries);
      // Without a lease, the timers stay due.
      const { now, records, nextDueAt } = await store.claimDue(TIMER_KIND, { limit: 100, leaseMs: 0 });
      const dueInMs = (nextDueAt ?? Infinity) - now;
      return {
        outboxJobs: (counts?.ready ?? 0) + (counts?.delayed ?? 0) + (counts?.reserved ?? 0),
        timers:
          records.length === 0 && dueInMs < SOON_MS
            ? [`one that is due in ${dueInMs} ms`]
            : records.map(({ name }) => name),
        jobs,
        batches: await statuses(ids.batches, (id) => queue.batch(id).status()),
      };
    } catch {
      return null;
    }
  }

  async close(): Promise<void> {
    await this.#reader?.then(({ app }) => app.close()).catch(() => undefined);
    await Promise.all([this.outbox?.close(), this.store?.close()]);
  }
}

function connectionOf(target: FaultTarget): FaultConnection {
  return JSON.parse(target.environment('pusher')['FAULT_CONNECTION'] ?? '') as FaultConnection;
}

/** Starts an application without a worker, whose default connection is the state store. */
async function openReader({ driver, options }: FaultConnection) {
  const factory = (driver === 'sql' ? sql : redis)({ ...(options as object), stateStore: true });
  let backend!: StateStoreBackend;
  const noting: BackendFactory = async (context) => (backend = (await factory(context)) as StateStoreBackend);
  const app = await NestFactory.createApplicationContext(
    {
      module: class Reader {},
      imports: [KinetisQueueModule.forRoot({ connections: { default: noting } })],
    },
    { logger: false, abortOnError: false },
  );
  return { app, queue: app.get(Queue), store: backend.stateStore() };
}

/**
 * A job with steps has a retention timer for as long as it can be retried. A store reports only its earliest due time, so
 * these timers would hide unfinished work. The timer of a job that owes an undo stays due, unless the step was
 * interrupted, because no undo can run without its value.
 */
async function postponeRetention(
  store: StateStore,
  jobs: FeatureState['jobs'],
  entries: readonly HistoryEntry[],
): Promise<void> {
  const received = new Set(
    entries.flatMap((each) =>
      each.kind === 'step' && each.event === 'received' ? `${STOPPED_PREFIX}${each.id} ${each.name}` : [],
    ),
  );
  const undosIn = (value: string) => (JSON.parse(value) as { undos: { name: string }[] }).undos;
  const names = Object.keys(jobs)
    .filter((id) => jobs[id]?.state === 'failed' || jobs[id]?.state === 'cancelled')
    .map((id) => STOPPED_PREFIX + id);
  const { records } = await store.read(TIMER_KIND, names);
  const due = { inMs: 2 * SOON_MS };
  const writes = records
    .filter((record) => record !== null)
    .filter(({ name, value }) => !undosIn(value).some((undo) => received.has(`${name} ${undo.name}`)))
    .map(({ name, version, value }) => ({
      kind: TIMER_KIND,
      name,
      ifVersion: version,
      put: { version, value, due },
    }));
  if (writes.length > 0) await store.write(writes);
}

function idsIn(entries: readonly HistoryEntry[]) {
  const [jobs, batches] = [new Set<string>(), new Set<string>()];
  for (const entry of entries) {
    if (entry.kind === 'run-start' || entry.kind === 'step') jobs.add(entry.id);
    if (entry.kind === 'call' && typeof entry.returned === 'string')
      (entry.call === 'batch' ? batches : jobs).add(entry.returned);
  }
  return { jobs, batches };
}

async function statuses<Status>(ids: ReadonlySet<string>, read: (id: string) => Promise<Status | null>) {
  const pairs = await Promise.all([...ids].map(async (id) => [id, await read(id)] as const));
  return Object.fromEntries(pairs);
}
