import type { GrantedClaim } from './built-in/reserve-claims.js';
import { isName, NAME, parseArgument } from './checks.js';
import type { JobBody, JobHeader, WireObject, WireValue } from './envelope.js';
import type { Receipt } from './settlement.js';

/** The argument of `QueuedJob`'s constructor. */
export interface QueuedJobFields {
  readonly queue: string;
  readonly handle: Receipt;
  readonly header: JobHeader;
  readonly body: JobBody;
  readonly leaseSeconds: number | null;
  readonly lost?: AbortSignal | undefined;
  /** @internal */
  readonly crashes?: number | undefined;
  /** @internal */
  readonly openedArgs?: WireObject | undefined;
}

/**
 * One delivery of a job: its decoded envelope and the receipt that settles it. A redelivery is a new `QueuedJob` with a
 * new `handle`.
 *
 * @publicApi
 */
export class QueuedJob {
  readonly queue: string;
  /** The receipt of this delivery. Only the backend can interpret it. */
  readonly handle: Receipt;
  readonly header: JobHeader;
  readonly body: JobBody;
  /** The length of this delivery's lease in seconds, or null on a backend without leases. */
  readonly leaseSeconds: number | null;
  /** Aborts when the delivery is lost because its channel closed. It is null if deliveries outlive the connection. */
  readonly lost: AbortSignal | null;

  /** @internal Set if the reserve has claimed the job. */
  declare claim?: GrantedClaim;
  /** @internal The job was pushed without a record, and has been neither marked nor delivered before. */
  declare isLazy?: true;
  /** @internal See `ReservedItem.crashes`. */
  declare readonly crashes?: number;
  /** @internal The arguments after decryption. `body` stays encrypted, because that is what is stored again. */
  declare openedArgs?: WireObject;

  constructor(fields: QueuedJobFields) {
    // The decoder has checked the other fields. This runs for every delivery, so the schema only throws the error.
    if (!isName(fields.queue)) parseArgument('QueuedJob: queue', NAME, fields.queue);
    this.queue = fields.queue;
    this.handle = fields.handle;
    this.header = fields.header;
    this.body = fields.body;
    this.leaseSeconds = fields.leaseSeconds;
    this.lost = fields.lost ?? null;
    if (fields.crashes !== undefined) this.crashes = fields.crashes;
    if (fields.openedArgs !== undefined) this.openedArgs = fields.openedArgs;
  }

  /** The id that the push returned. It is the same in every delivery. */
  get id(): string {
    return this.body.id;
  }

  /** The job's name. */
  get class(): string {
    return this.body.class;
  }

  /** The serialized arguments by name. Sensitive ones are decrypted and are not redacted. Without their key, they are `[encrypted]`. */
  get args(): { readonly [name: string]: WireValue } {
    return this.openedArgs ?? this.body.args;
  }

  /** The number of this attempt, starting at 1. */
  get attempts(): number {
    return this.header.attempts + 1;
  }

  /** The max attempts that the push or the job set, or null if the worker's default applies. */
  get maxAttempts(): number | null {
    return this.body.maxAttempts;
  }

  /** The priority of the push. A higher one is delivered first. */
  get priority(): number {
    return this.header.priority;
  }

  /** How many times the job was deferred. A deferral spends no attempt. */
  get deferrals(): number {
    return this.header.deferrals;
  }

  /** When the job was pushed, by the producer's clock. */
  get pushedAt(): Date {
    return new Date(this.body.pushedAt);
  }

  /** The strings that were stored with the job at its push, such as a tenant or a trace context. */
  get metadata(): { readonly [key: string]: string } {
    return this.body.metadata;
  }
}
