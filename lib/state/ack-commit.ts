import {
  type CommitOutcome,
  type BuiltInBackend,
  failedSettlement,
  type Receipt,
  type SettleOutcome,
  type StateCheck,
  type StateWrite,
} from '../contract/index.js';
import type { StateClient } from './state-client.js';

const STALE = { status: 'stale' } as const;

/**
 * The writes that are committed with the ack of a delivery. `Records.end()` adds to it. If it is not applied, the worker calls
 * its `afterRun` hooks again without one, and they then write before the ack.
 */
export class AckCommit {
  readonly writes: StateWrite[] = [];
  readonly checks: StateCheck[] = [];
  /** Each is called with the store's time. */
  readonly onApplied: ((now: number) => void)[] = [];
  isApplied = false;

  readonly #client: StateClient;
  readonly #backend: BuiltInBackend;
  #mayBeApplied = false;

  constructor(client: StateClient, backend: BuiltInBackend) {
    this.#backend = backend;
    this.#client = client;
  }

  /** It is safe to repeat. */
  send(settle: Receipt): Promise<SettleOutcome> {
    const { writes, checks } = this;
    // The separate requests report a missing table or permission.
    return this.#backend.commit({ writes, checks, settle }).then(
      (outcome) => this.#after(outcome),
      () => this.#after({ status: 'conflict' }),
    );
  }

  #after(outcome: CommitOutcome): SettleOutcome | Promise<SettleOutcome> {
    if (outcome.status === 'applied') return this.#applied(outcome.now);
    this.#mayBeApplied ||= outcome.status === 'unknown';
    if (!this.#mayBeApplied) return STALE;
    if ('error' in outcome) return outcome;
    // The conflict may be with an earlier call whose reply was lost. Only a finished job can have left the history since.
    const [{ kind, name, put }] = this.writes as [StateWrite];
    return this.#client
      .read(kind, name)
      .then(
        ({ record, now }) =>
          record === null || record.version === put?.version ? this.#applied(now) : STALE,
        failedSettlement,
      );
  }

  #applied(now: number): SettleOutcome {
    this.isApplied = true;
    for (const listener of this.onApplied) listener(now);
    return { status: 'applied' };
  }
}
