import type { Queue, QueueConsumer } from '../../lib/api/index.js';
import type { QueueBackend } from '../../lib/contract/index.js';
import { FEATURE_QUEUE } from './app/feature-plan.js';

/** The names of targets, in the order of the table's columns. */
export const TARGET_NAMES = [
  'memory',
  'sqlite',
  'postgres',
  'mariadb',
  'redis',
  'redis-cluster',
  'rabbitmq',
  'rabbitmq-quorum',
  'sqs',
] as const;
export type TargetName = (typeof TARGET_NAMES)[number];

/** The delivery guarantees of a backend. The checker uses them, and so do scenarios to decide whether they apply. */
export interface DeliveryRules {
  /** A settlement by an outdated delivery is reported as stale and changes nothing. */
  readonly fenced: boolean;
  /** Deliveries have leases. If false, a worker holds a job until its connection closes. */
  readonly leases: boolean;
  /** The server redelivers the jobs of a client that is silent for this long. Null means never. */
  readonly silenceSeconds: number | null;
  /** The server responds to acks. If false, an ack sent just before a connection loss may not arrive. */
  readonly confirmsAcks: boolean;
  /** The service itself may redeliver a settled job. */
  readonly redelivers: boolean;
  /** The crash limit applies. */
  readonly countsCrashes: boolean;
  /** Failed jobs can be listed. */
  readonly listsFailed: boolean;
}

/** Each role has its own proxy. */
export type Role = 'pusher' | 'workers';

/** A private server for one run. Writes that it confirmed survive a kill. */
export interface FaultServer {
  /** SIGKILL to all of its processes. Resolves when they are gone. */
  kill(): Promise<void>;
  /** Restarts it with the same port and files. Resolves when it accepts connections. */
  restart(): Promise<void>;
  /** SIGSTOP to all of its processes. */
  stop(): void;
  /** SIGCONT. */
  continue(): void;
}

/** Network faults between the processes of one role and the server. */
export interface FaultProxy {
  /** Closes every connection at once. New connections are accepted. */
  cut(): void;
  /** Silently blocks traffic in both directions. */
  stall(): void;
  /** Closes the server's side of each connection and leaves the client's side open and silent. */
  halfOpen(): void;
  /** Delays every chunk in both directions. */
  slow(options: { readonly delayMs: number }): void;
  /**
   * Drops the response to the next write request, after the server has applied it, and closes that connection. Resolves
   * when that has happened.
   */
  dropReply(): Promise<void>;
  /** Restores normal traffic. */
  heal(): void;
}

/** The backend's own counts after draining. */
export interface Leftovers {
  readonly ready: number;
  readonly delayed: number;
  readonly reserved: number;
  /** Null if the backend cannot count them. */
  readonly failed: number | null;
  /** Ids of failed jobs; null where they cannot be listed. */
  readonly failedIds: readonly string[] | null;
}

/** A queue in the runner's process, on a connection that no fault affects. */
export interface DirectQueue {
  readonly backend: QueueBackend;
  readonly queue: Queue;
  readonly consumer: QueueConsumer;
  close(): Promise<void>;
}

/** The queue that every run uses. */
export const FAULT_QUEUE = 'faults';
/** The queues of a run that uses three, in the order in which its workers watch them. */
export const FAULT_QUEUES = ['faults-first', 'faults-second', FAULT_QUEUE] as const;
/** Every queue that a run can use. */
export const ALL_QUEUES = [FEATURE_QUEUE, ...FAULT_QUEUES] as const;

/** An empty, isolated backend for one run. */
export interface FaultTarget {
  readonly name: TargetName;
  readonly rules: DeliveryRules;
  readonly leaseSeconds: number;
  /**
   * The environment for a process of that role. FAULT_CONNECTION holds `{ driver, options }` as JSON, where `options`
   * are passed to the backend's factory and include the lease.
   */
  environment(role: Role): Readonly<Record<string, string>>;
  /** null unless the scenario needs one. */
  readonly server: FaultServer | null;
  /** null unless the scenario needs one. */
  readonly proxies: Readonly<Record<Role, FaultProxy>> | null;
  /** Whether a frozen process holds a lock that blocks all others. */
  isLocked?(): boolean;
  /** Opens a new connection that bypasses the proxies. On memory, it always returns the same backend. */
  open(): Promise<DirectQueue>;
  leftovers(): Promise<Leftovers>;
  /** Removes everything that the target created, including its server. */
  close(): Promise<void>;
}

/** What a scenario needs, so that the target starts nothing else. */
export interface TargetNeeds {
  readonly server: boolean;
  readonly proxy: boolean;
}

export interface OpenTargetOptions {
  readonly needs: TargetNeeds;
  readonly leaseSeconds: number;
}

/** A column of the matrix: the guarantees of a backend, and how to prepare it. */
export interface TargetKind {
  readonly name: TargetName;
  readonly rules: DeliveryRules;
  /** Creates the database, prefix, virtual host or queues. Their names contain "test". */
  open(options: OpenTargetOptions): Promise<FaultTarget>;
}
