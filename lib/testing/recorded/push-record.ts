import type {
  ChainStep,
  ClearingBackend,
  FailedJobsBackend,
  JobBody,
  NewJob,
  WireValue,
} from '../../contract/index.js';
import type { JobDefinition } from '../../jobs/index.js';

/**
 * A push that a recorded queue accepted. Its arguments are those that travel, `@Sensitive()` ones too: take care where you
 * print them.
 *
 * @publicApi
 */
export interface RecordedPush {
  readonly id: string;
  /** The job's wire name. */
  readonly job: string;
  readonly connection: string;
  readonly queue: string;
  /** Encoded arguments by name. */
  readonly args: { readonly [name: string]: WireValue };
  /** The arguments that were undefined although their parameter has no default. Absent if there are none. */
  readonly undefinedArgs?: readonly string[];
  readonly delaySeconds: number;
  readonly priority: number;
  /** null: the worker's. */
  readonly maxAttempts: number | null;
  readonly metadata: { readonly [key: string]: string };
  /** SHA-256 of the unique key, null without one. */
  readonly uniqueKeyHash: string | null;
  /** The steps that come after it, where it begins a chain or is within one. */
  readonly chain: readonly ChainStep[];
  /** No push, but the next step of a chain, stored when the job before it succeeded. */
  readonly followUp: boolean;
}

/** What a job on its way into a backend says of itself. */
export function recordedPushOf(connection: string, job: NewJob, followUp: boolean): RecordedPush {
  const body = JSON.parse(job.body) as JobBody;
  return {
    id: job.id,
    job: body.class,
    connection,
    queue: job.queue,
    args: body.args,
    ...(body.undefinedArgs && { undefinedArgs: body.undefinedArgs }),
    delaySeconds: job.delaySeconds,
    priority: job.header.priority,
    maxAttempts: body.maxAttempts,
    metadata: body.metadata,
    uniqueKeyHash: job.header.uniqueKey,
    chain: body.chain,
    followUp,
  };
}

/** What a test wants emptied: a store that can list, clear and forget, as the recorded ones can. */
export type EmptiableStore = ClearingBackend & FailedJobsBackend & { queues(): Promise<readonly string[]> };

/** What one application under test has pushed, on all its connections, in order. */
export class PushRecord {
  readonly #pushes: RecordedPush[] = [];
  readonly #definitions = new Map<string, JobDefinition>();
  readonly #stores: EmptiableStore[] = [];
  #nowMs = Date.now();

  /** Time stands still for recorded queues, so that no delay ends behind a test's back. */
  readonly clock = { now: (): number => this.#nowMs };

  get pushes(): readonly RecordedPush[] {
    return this.#pushes;
  }

  /** The class behind a wire name that was pushed, null for any other. */
  definitionOf(wireName: string): JobDefinition | null {
    return this.#definitions.get(wireName) ?? null;
  }

  /** Every class that is pushed is known by then: for its arguments are redacted by it. */
  know(definition: JobDefinition): void {
    this.#definitions.set(definition.name, definition);
  }

  add(connection: string, job: NewJob, followUp: boolean): void {
    this.#pushes.push(recordedPushOf(connection, job, followUp));
  }

  keep(store: EmptiableStore): void {
    this.#stores.push(store);
  }

  /** Never back: a job that was due stays due. */
  advanceTo(timeMs: number): void {
    this.#nowMs = Math.max(this.#nowMs, timeMs);
  }

  /** Forgets what was pushed, and empties the queues and the failed stores. */
  async clear(): Promise<void> {
    this.#pushes.length = 0;
    for (const store of this.#stores) {
      for (const queue of await store.queues()) await store.clear(queue);
      await store.flushFailed();
    }
  }
}
