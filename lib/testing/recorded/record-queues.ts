import { ModuleRef } from '@nestjs/core';
import {
  type NewJob,
  type QueueBackend,
  QueueConfigurationException,
  type Settlement,
  type SettleOutcome,
} from '../../contract/index.js';
import { memory } from '../../index.js';
import type { JobDefinition, JobInstance } from '../../jobs/index.js';
import { QueueApplication, type QueueApplicationSettings } from '../../module/queue-application.js';
import { CONNECTION_FACTORIES, CONNECTIONS_CLASS, QUEUE_SETTINGS } from '../../module/queue-providers.js';
import { getQueueToken } from '../../module/queue-token.js';
import {
  ClearableQueue,
  ConnectionDirectory,
  DEFAULT_CONNECTION,
  type DefinedPush,
  Pusher,
  type PushOptions,
  PushTelemetry,
  Queue,
  QueueAdmin,
  QueueConnection,
  type QueueConnectionOptions,
  QueueConsumer,
} from '../../queue/index.js';
import { type EmptiableStore, PushRecord } from './push-record.js';
import { RecordedQueues } from './recorded-queues.js';

/** What `recordQueues` needs of Nest’s `TestingModuleBuilder`. */
export interface TestingBuilder {
  overrideProvider(token: unknown): {
    useValue(value: unknown): unknown;
    useFactory(options: { factory: (...dependencies: never[]) => unknown; inject?: unknown[] }): unknown;
  };
}

/** How queues are recorded. */
export interface RecordQueuesOptions {
  /**
   * Connections beside `default`, where the environment names them (`KinetisQueueModule.forRoot()`) and the test has no
   * such environment. An application that names them itself needs none of it.
   */
  readonly connections?: readonly string[];
}

/**
 * Replaces every connection of an application under test by a queue in memory that nobody works, and keeps a record of
 * what is pushed. Call it before `compile()`. Nothing of the connections' configuration is read: no environment, no
 * `useFactory`, no server. Without a worker nothing runs, also where the module's options ask for one; `drain()` runs what
 * was pushed.
 *
 * @throws QueueConfigurationException at `compile()`, for `connections` of an application that names its own
 * @publicApi
 */
export function recordQueues(builder: TestingBuilder, options: RecordQueuesOptions = {}): RecordedQueues {
  const record = new PushRecord();
  const added = options.connections ?? [];
  builder.overrideProvider(QueueApplication).useFactory({
    inject: [ModuleRef, QUEUE_SETTINGS],
    factory: (moduleRef: ModuleRef, settings: QueueApplicationSettings) =>
      new QueueApplication(moduleRef, underTest(settings, added)),
  });
  builder.overrideProvider(CONNECTION_FACTORIES).useValue({});
  builder.overrideProvider(CONNECTIONS_CLASS).useValue({});
  builder.overrideProvider(ConnectionDirectory).useFactory({
    inject: [QueueApplication],
    factory: (application: QueueApplication) => openRecorded(application, record),
  });
  for (const name of added) overrideFacades(builder, name);
  return new RecordedQueues(record);
}

async function openRecorded(application: QueueApplication, record: PushRecord): Promise<ConnectionDirectory> {
  for (const name of application.settings.connections) {
    application.addConnection(await RecordedConnection.open(name, application, record));
  }
  return application.connections;
}

/** No worker, and no remarks on an environment that has no say. */
function underTest(settings: QueueApplicationSettings, added: readonly string[]): QueueApplicationSettings {
  const { fromEnvironment, connections } = settings;
  const unknown = added.filter((name) => !connections.includes(name));
  if (unknown.length > 0 && !fromEnvironment) {
    throw new QueueConfigurationException(
      `recordQueues(): connections: expected none beside those of KinetisQueueModule, ${quoted(connections)}; came ` +
        `${quoted(unknown)}. The option is for an application whose connections the environment names.`,
    );
  }
  return {
    ...settings,
    connections: [...connections, ...unknown],
    fromEnvironment: false,
    worker: undefined,
  };
}

/** The module refuses what its environment does not name; these are to be there all the same. */
function overrideFacades(builder: TestingBuilder, connection: string): void {
  if (connection === DEFAULT_CONNECTION) return;
  builder.overrideProvider(getQueueToken(connection)).useFactory({
    inject: [ConnectionDirectory],
    factory: (directory: ConnectionDirectory) => new Queue(directory.get(connection), directory),
  });
  for (const facade of [ClearableQueue, QueueAdmin, QueueConsumer]) {
    builder.overrideProvider(getQueueToken(connection, facade)).useFactory({
      inject: [getQueueToken(connection)],
      factory: (queue: Queue) => new facade(queue),
    });
  }
}

function quoted(names: readonly string[]): string {
  return names.map((name) => `"${name}"`).join(', ');
}

/** A connection of an application under test: a queue in memory that keeps a record of what was pushed. */
export class RecordedConnection extends QueueConnection {
  override readonly pusher: Pusher;
  readonly record: PushRecord;

  constructor(options: QueueConnectionOptions, record: PushRecord) {
    super(options);
    this.record = record;
    this.pusher = new RecordedPusher(options, record);
  }

  static async open(
    name: string,
    application: QueueApplication,
    record: PushRecord,
  ): Promise<RecordedConnection> {
    const store = await memory({ clock: record.clock })(application.backendContext(name));
    const backend = recording(store as QueueBackend & EmptiableStore, name, record);
    const { captureMetadata, telemetry } = application.settings;
    return new RecordedConnection(
      { name, backend, reporter: application.reporter, captureMetadata, telemetry },
      record,
    );
  }
}

/** Learns the classes of what is pushed: a body has only their names. */
class RecordedPusher extends Pusher {
  readonly #record: PushRecord;

  constructor(
    { backend, name, captureMetadata, telemetry, reporter }: QueueConnectionOptions,
    record: PushRecord,
  ) {
    super(backend, name, captureMetadata ?? null, new PushTelemetry(telemetry ?? null, reporter));
    this.#record = record;
  }

  override push(job: JobInstance, definition: JobDefinition, options: PushOptions): Promise<string | null> {
    this.#record.know(definition);
    return super.push(job, definition, options);
  }

  override pushMany(entries: readonly DefinedPush[]): Promise<(string | null)[]> {
    for (const { definition } of entries) this.#record.know(definition);
    return super.pushMany(entries);
  }

  override chain(entries: readonly DefinedPush[]): Promise<string[]> {
    for (const { definition } of entries) this.#record.know(definition);
    return super.chain(entries);
  }
}

/** The store, with a record of what it accepted. A transaction is accepted, and has no part in it. */
function recording(
  store: QueueBackend & EmptiableStore,
  connection: string,
  record: PushRecord,
): QueueBackend {
  const storing = store.store.bind(store);
  const settling = store.settle.bind(store);
  record.keep(store);
  return Object.assign(store, {
    capabilities: { ...store.capabilities, transactionalPush: true },
    async store(jobs: readonly NewJob[]) {
      const outcomes = await storing(jobs);
      for (const [index, job] of jobs.entries()) {
        if (outcomes[index]?.status === 'applied') record.add(connection, job, false);
      }
      return outcomes;
    },
    async settle(settlements: readonly Settlement[]): Promise<readonly SettleOutcome[]> {
      const outcomes = await settling(settlements);
      for (const [index, settlement] of settlements.entries()) {
        if (settlement.operation !== 'ack' || outcomes[index]?.status !== 'applied') continue;
        for (const job of settlement.followUps) record.add(connection, job, true);
      }
      return outcomes;
    },
  });
}
