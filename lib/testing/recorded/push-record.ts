import type { MemoryBackend } from '../../backends/memory/memory-backend.js';
import type { MemoryStateStore } from '../../backends/memory/memory-state-store.js';
import type { ChainStep, JobBody, NewJob, StoredBackoff, WireValue } from '../../contract/index.js';
import type { JobDefinition } from '../../jobs/index.js';

/**
 * A push that a recorded queue accepted. `args` includes `@Sensitive()` arguments, so take care when you print it.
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
  /** Null means the worker's default. */
  readonly maxAttempts: number | null;
  /** Absent unless the push has its own backoff. */
  readonly backoff?: StoredBackoff;
  /** From the push or the job's class. Absent if the job does not expire. */
  readonly expiresInSeconds?: number;
  readonly metadata: { readonly [key: string]: string };
  /** SHA-256 of the unique key, null without one. */
  readonly uniqueKeyHash: string | null;
  /** Absent if the job has no group. */
  readonly group?: string;
  /** The later jobs of its chain. */
  readonly chain: readonly ChainStep[];
  /** True for a later job of a chain, which was stored when the job before it succeeded. */
  readonly followUp: boolean;
  /** The name of the schedule that pushed the job. Absent on other jobs. */
  readonly schedule?: string;
  /** The due time for which a schedule pushed the job. Absent on other jobs. */
  readonly scheduledAt?: Date;
}

function recordedPushOf(connection: string, job: NewJob, followUp: boolean): RecordedPush {
  const body = JSON.parse(job.body) as JobBody;
  // A replacement in an ordered group has its key only in its body.
  const placedKey = body.steps === undefined ? body.key : undefined;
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
    ...(body.backoff !== undefined && { backoff: body.backoff }),
    ...(body.expiresInSeconds !== undefined && { expiresInSeconds: body.expiresInSeconds }),
    metadata: body.metadata,
    uniqueKeyHash: job.header.uniqueKey ?? placedKey ?? null,
    ...(body.group !== undefined && { group: body.group }),
    chain: body.chain,
    followUp,
    ...(body.schedule && { schedule: body.schedule.name, scheduledAt: new Date(body.schedule.at) }),
  };
}

/** The pushes of one application under test, on all its connections, in order. */
export class PushRecord {
  readonly pushes: RecordedPush[] = [];
  readonly #definitions = new Map<string, JobDefinition>();
  readonly #backends: MemoryBackend[] = [];
  /** The time of each job's first push, by its id. */
  readonly #pushTimes = new Map<string, number>();
  #nowMs = Date.now();

  /** Time stands still for recorded queues, so that no delay ends unexpectedly. */
  readonly clock = { now: (): number => this.#nowMs };

  /** Returns the class of a job name that was pushed, or null. */
  definitionOf(wireName: string): JobDefinition | null {
    return this.#definitions.get(wireName) ?? null;
  }

  /** The class is needed to rebuild a job and to redact its arguments. */
  know(definition: JobDefinition): void {
    this.#definitions.set(definition.name, definition);
  }

  add(connection: string, job: NewJob, followUp: boolean): RecordedPush {
    const push = recordedPushOf(connection, job, followUp);
    this.pushes.push(push);
    this.#pushTimes.getOrInsert(job.id, this.#nowMs);
    return push;
  }

  keep(backend: MemoryBackend): void {
    this.#backends.push(backend);
  }

  /** Time never moves back, so a job that was due stays due. */
  advanceTo(timeMs: number): void {
    this.#nowMs = Math.max(this.#nowMs, timeMs);
  }

  msSincePush(id: string): number {
    return this.#nowMs - (this.#pushTimes.get(id) ?? this.#nowMs);
  }

  /** Forgets the pushes, and deletes all waiting and failed jobs, statuses and stored schedules. */
  async clear(): Promise<void> {
    this.pushes.length = 0;
    for (const backend of this.#backends) {
      for (const queue of await backend.queues()) await backend.clear(queue);
      await backend.flushFailed();
      (backend.stateStore() as MemoryStateStore).clear();
      backend.outcomes.clear();
    }
  }
}
