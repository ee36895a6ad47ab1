import { onTestFinished } from 'vitest';
import { Queue, QueueAdmin } from '../../../lib/api/index.js';
import { memory, type MemoryOptions } from '../../../lib/backends/memory/memory.js';
import type {
  Capabilities,
  FeatureOptions,
  QueueBackend,
  StateStoreBackend,
} from '../../../lib/contract/index.js';
import { type Outbox, outboxOf } from '../../../lib/features/outbox/index.js';
import { createConnection, linkConnections } from '../../../lib/module/features.js';
import { ConnectionDirectory, QueueConnection } from '../../../lib/queue/index.js';
import { testBackendContext } from '../../../lib/testing.js';
import type { QueueWorker, WorkerOptions } from '../../../lib/worker/index.js';
import { waitFor } from '../../support/eventually.js';
import { type Interceptor, wrap } from '../../support/feature-fixture.js';
import { WorkerFixture } from '../../support/worker/worker-fixture.js';

export interface OutboxServers {
  readonly broker: QueueBackend;
  readonly db: QueueBackend;
}

interface Options extends FeatureOptions {
  /** Sees the calls to the broker, such as "store", and those to the database, such as "db.settle". */
  readonly intercept?: Interceptor;
}

/** Stands for one process whose default connection has its outbox on the connection "db". */
export class OutboxFixture extends WorkerFixture<QueueBackend> {
  readonly db: QueueConnection;

  constructor({ broker, db }: OutboxServers, { intercept, ...options }: Options = {}) {
    super(wrap(broker, { featureOptions: { ...options, outbox: 'db' } }, intercept));
    const reporter = { warn: () => undefined, error: () => undefined };
    const stateStore = () => wrap((db as StateStoreBackend).stateStore(), {}, intercept, 'state.');
    this.db = createConnection({
      name: 'db',
      backend: wrap(db, { stateStore }, intercept, 'db.'),
      reporter,
    });
    const directory = new ConnectionDirectory();
    directory.add(this.connection);
    directory.add(this.db);
    linkConnections(directory);
    onTestFinished(() => this.connection.closeFeatures());
  }

  get outbox(): Outbox {
    return outboxOf(this.connection) as Outbox;
  }

  get dbAdmin(): QueueAdmin {
    return new QueueAdmin(new Queue(this.db, new ConnectionDirectory()));
  }

  /** Starts a worker that runs until the test ends. */
  start(options: Partial<WorkerOptions> = {}): QueueWorker {
    const worker = this.worker({ pollTimeoutSeconds: 1, ...options });
    const result = worker.run();
    onTestFinished(async () => {
      worker.stop();
      await result;
    });
    return worker;
  }

  /** Starts a worker that relays, but runs no job of the test. */
  startRelay(): QueueWorker {
    return this.start({ queues: ['idle'] });
  }

  /** Waits until the outbox has no job that is due. */
  async relayed(): Promise<void> {
    await waitFor('an empty outbox', async () => (await this.outbox.counts()).ready === 0);
  }

  async ran(count: number): Promise<string[]> {
    await waitFor(`${count} jobs`, () => this.begun.length >= count);
    return this.begun;
  }
}

/** The push options for `memoryOutbox()`, whose database commits at once. */
export const COMMITTED = { transaction: {} };

/** Two memory backends, for tests that control time. */
export async function memoryOutbox(
  limits: Partial<Capabilities> = {},
  options: MemoryOptions = {},
): Promise<OutboxServers> {
  const open = async (changes: Partial<Capabilities>): Promise<QueueBackend> => {
    const backend = await memory(options)(testBackendContext());
    return wrap(backend, { capabilities: { ...backend.capabilities, ...changes } });
  };
  return { broker: await open(limits), db: await open({ transactionalPush: true }) };
}
