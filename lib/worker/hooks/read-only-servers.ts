import {
  type QueueBackend,
  READ_ONLY_CHECK_MS,
  readOnlyWatchOf,
  ServerRefused,
} from '../../contract/index.js';
import type { Feature, QueueConnection } from '../../queue/index.js';
import type { WorkerContext } from '../options.js';
import { errorFields } from '../report/log.js';

const INTERVAL_MS = 2_000;

/** Makes it an outage if the server of the jobs, the state store or the outbox is read-only, even if every poll succeeds. */
export class ReadOnlyServers implements Feature {
  #logged: { readonly at: number; failures: number } | undefined;

  constructor(
    private readonly connection: QueueConnection,
    private readonly worker: WorkerContext,
    /** The fetch loop logs an outage of its own. */
    private readonly isFetchFailing: () => boolean,
  ) {}

  get outage(): ServerRefused | undefined {
    const [name] = this.#servers().find(([, backend]) => readOnlyWatchOf(backend)?.isReadOnly) ?? [];
    if (name === undefined) return undefined;
    return new ServerRefused(
      `The server of the ${name} is read-only. After a failover, the worker follows the host name to the new primary. ` +
        'Otherwise connect it to the primary, with an account that may write.',
    );
  }

  async periodicTask(signal: AbortSignal): Promise<number | null> {
    const backends = this.#servers().map(([, backend]) => backend);
    if (!backends.some((backend) => 'readOnlyWatch' in backend)) return null;
    await Promise.all([...new Set(backends)].map((backend) => this.#checkIfDue(backend)));
    if (!signal.aborted) this.#logChange();
    return INTERVAL_MS;
  }

  #servers(): (readonly [name: string, backend: QueueBackend])[] {
    const { backend, stateBackend, staging } = this.connection;
    const named = Object.entries({ jobs: backend, 'state store': stateBackend, outbox: staging?.backend });
    return named.flatMap(([name, each]) => (each ? [[name, each] as const] : []));
  }

  /** The polls of an idle worker show the fact. A worker does not poll while its slots are full, or during a backoff. */
  async #checkIfDue(backend: QueueBackend): Promise<void> {
    const watch = readOnlyWatchOf(backend);
    if (watch === undefined || !(watch.isReadOnly || this.worker.running().length > 0)) return;
    const validMs = watch.isReadOnly ? INTERVAL_MS : READ_ONLY_CHECK_MS;
    // Whatever needs the server reports that it does not respond.
    if (performance.now() - watch.observedAt >= validMs) await watch.check().catch(() => undefined);
  }

  #logChange(): void {
    const { outage } = this;
    const { log } = this.worker;
    if (outage === undefined) {
      if (this.#logged === undefined) return;
      const { at, failures } = this.#logged;
      this.#logged = undefined;
      log.worker('log', 'worker.connection-restored', {
        failures,
        outageMs: Math.round(performance.now() - at),
      });
    } else if (this.#logged !== undefined) {
      this.#logged.failures += 1;
    } else if (!this.isFetchFailing()) {
      this.#logged = { at: performance.now(), failures: 1 };
      log.worker('error', 'worker.connection-lost', {
        reason: 'the server is read-only',
        ...errorFields(outage),
      });
    }
  }
}
