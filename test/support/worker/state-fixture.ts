import type { NewJob, QueueBackend, Settlement } from '../../../lib/contract/index.js';
import type { AnyJobEvent, JobEventClass } from '../../../lib/events/index.js';
import * as eventExports from '../../../lib/events/index.js';
import { QueueAdmin } from '../../../lib/api/index.js';
import { openMemory, type OpenedMemory } from '../conformance/memory-harness.js';
import { Job } from '../../../lib/jobs/index.js';
import { LabelledJob, WorkerFixture } from './worker-fixture.js';

/** One step that was taken, and the state of the only job around it. */
export interface Step {
  readonly operation: string | null;
  readonly from: string;
  readonly to: string;
}

/** The backend methods that move a job. A settlement is recorded under its operation. */
const MOVING =
  'store reserve settle clear removeJob promoteJob retryFailed retryAllFailed forgetFailed flushFailed'.split(
    ' ',
  );

/** A job with a backoff between attempts. */
export class PatientJob extends LabelledJob {}
Job({ args: ['label', 'secret'], backoff: 60 })(PatientJob);

/** A worker on the memory backend with one job, whose every step is recorded. */
export class StateFixture {
  readonly steps: Step[] = [];
  readonly fixture: WorkerFixture<QueueBackend>;
  readonly #opened: OpenedMemory;

  private constructor(opened: OpenedMemory) {
    this.#opened = opened;
    this.fixture = new WorkerFixture(this.#noting(opened.backend), [LabelledJob, PatientJob]);
  }

  static async open(): Promise<StateFixture> {
    return new StateFixture(await openMemory({ leaseSeconds: 90 }));
  }

  get admin(): QueueAdmin {
    return new QueueAdmin(this.fixture.queue);
  }

  get events(): readonly AnyJobEvent[] {
    return this.fixture.events;
  }

  /** All event classes. */
  static readonly eventClasses = Object.entries(eventExports)
    .filter(([name]) => name.startsWith('Job') && name !== 'JobEvent')
    .map(([, value]) => value as JobEventClass);

  /** Where the only job is. */
  async state(): Promise<string> {
    const { ready, delayed, reserved, failed } = await this.#opened.backend.count('default');
    const [state] = Object.entries({ ready, delayed, reserved, failed }).filter(([, count]) => count !== 0);
    return state?.[0] ?? 'none';
  }

  /** Advances the clock, which can change the job's state. */
  async pass(seconds: number): Promise<void> {
    await this.#note(null, async () => this.#opened.advance?.(seconds));
  }

  /** Stores a raw item that no push would produce. */
  async storeRaw({ queue, header, body }: Pick<NewJob, 'queue' | 'header' | 'body'>): Promise<void> {
    await this.#opened.storeRaw?.({ queue, header: { ...header }, body });
  }

  #noting(backend: QueueBackend): QueueBackend {
    return new Proxy(backend, {
      get: (target, name) => {
        const value: unknown = Reflect.get(target, name, target);
        if (typeof value !== 'function') return value;
        const method = value.bind(target) as (...args: unknown[]) => unknown;
        if (typeof name !== 'string' || !MOVING.includes(name)) return method;
        return (...args: unknown[]) => this.#note(operationOf(name, args), () => method(...args));
      },
    });
  }

  async #note<T>(operation: string | null, take: () => T): Promise<Awaited<T>> {
    const from = await this.state();
    const result = await take();
    this.steps.push({ operation, from, to: await this.state() });
    return result;
  }
}

function operationOf(method: string, [first]: readonly unknown[]): string {
  if (method !== 'settle') return method;
  const [settlement] = first as readonly Settlement[];
  return settlement?.operation ?? method;
}
