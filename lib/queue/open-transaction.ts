import type { JoiningBackend } from '../contract/index.js';
import { endsWithin } from '../internal/deadline.js';
import { InFlight } from '../internal/in-flight.js';

/** How long a transaction waits for the check of its database. The queue's database may be another one, and be down. */
const LONGEST_CHECK_MS = 2_000;

/** The result of the last check, by the `origin` of its transaction and by the queue's database. */
const lastResults = new WeakMap<object, WeakMap<JoiningBackend, boolean>>();

let begun = 0;

/** A transaction of the application, as its library shows it. */
export interface TransactionHandle {
  /** A value of the option `transaction` that stands for this transaction in any async context. */
  readonly value: unknown;
  /** The library's object that opens such transactions. */
  readonly origin: object;
  /** Whether a value of the option `transaction` stands for this transaction in the current async context. */
  isMeantBy(given: unknown): boolean;
}

/** What a transaction shares with its savepoints. */
class Pushes {
  readonly storedIds = new Set<string>();
  readonly results = new Map<JoiningBackend, Promise<boolean>>();
  readonly writes = new InFlight();
  /** It is null until the first push. */
  checks: InFlight | null = null;
}

/**
 * A transaction of the application, or a savepoint in one. `end()` is awaited before its commit or rollback is sent.
 *
 * A push takes several statements, and the application need not await it. If the commit were sent between two of them, a
 * part of the push would be lost, or would run in the next transaction on that pooled connection.
 */
export class OpenTransaction {
  /** A transaction that began inside another one has the higher number. */
  readonly number = (begun += 1);
  readonly handle: TransactionHandle;
  readonly #parent: OpenTransaction | undefined;
  readonly #pushes: Pushes;
  #isRollingBack = false;
  #hasEnded = false;

  constructor(handle: TransactionHandle, parent?: OpenTransaction) {
    this.handle = handle;
    this.#parent = parent;
    this.#pushes = parent === undefined ? new Pushes() : parent.#pushes;
  }

  get isOpen(): boolean {
    return !this.#hasEnded && (this.#parent?.isOpen ?? true);
  }

  get isRollingBack(): boolean {
    return this.#isRollingBack;
  }

  get hasPushes(): boolean {
    return this.#pushes.checks !== null;
  }

  /** The ids of the jobs and batches that were pushed in it. */
  get storedIds(): Set<string> {
    return this.#pushes.storedIds;
  }

  /** Makes the transaction wait, for a limited time, until a push has decided whether it joins. */
  awaitCheck(decision: Promise<unknown>): void {
    void (this.#pushes.checks ??= new InFlight()).track(decision);
  }

  /** Makes the transaction wait for a push that has joined it. */
  awaitWrite<T>(write: Promise<T>): Promise<T> {
    return this.#pushes.writes.track(write);
  }

  /** Waits for the pushes in flight. Call it before a savepoint, whose rollback would undo them. It never rejects. */
  async flush(): Promise<void> {
    const { checks, writes } = this.#pushes;
    if (checks !== null) await endsWithin(LONGEST_CHECK_MS, checks.ended());
    await writes.ended();
  }

  /** Like `flush()`, and no further push joins. */
  async end(outcome: 'commit' | 'rollback'): Promise<void> {
    this.#isRollingBack = outcome === 'rollback';
    await this.flush();
    this.#hasEnded = true;
    // A push may have joined during the flush.
    await this.#pushes.writes.ended();
  }

  /** For an end that cannot wait. The pushes in flight no longer join. */
  abandon(): void {
    this.#hasEnded = true;
  }

  /** Whether the transaction is on this database. The database is asked once. */
  isOn(database: JoiningBackend): Promise<boolean> {
    return this.#pushes.results.getOrInsertComputed(database, () => this.#check(database));
  }

  async #check(database: JoiningBackend): Promise<boolean> {
    const { origin, value } = this.handle;
    const last = lastResults.getOrInsertComputed(origin, () => new WeakMap());
    try {
      const isOn = (await database.canJoin?.(value, last.get(database) === true)) === true;
      last.set(database, isOn);
      return isOn;
    } catch (error) {
      // A rollback to a savepoint can make the transaction usable again.
      this.#pushes.results.delete(database);
      // An aborted transaction cannot say where it is, but an earlier one may have.
      if (!this.isOpen || last.get(database) === false) return false;
      throw error;
    }
  }
}
