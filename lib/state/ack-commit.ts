import {
  type CommitOutcome,
  type BuiltInBackend,
  failedSettlement,
  type NewOutcome,
  type Receipt,
  type SettleOutcome,
  type StateCheck,
  type StateWrite,
} from '../contract/index.js';
import { originOf } from './derived-versions.js';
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
  /** A lazy job has this instead of writes. `kind` is that of its status. */
  appended: { readonly kind: string; readonly outcome: NewOutcome } | undefined;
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
    const { writes, checks, appended } = this;
    const sending =
      appended === undefined
        ? this.#client.commits.atOnce({ writes, checks, settle })
        : this.#backend.settle([
            { operation: 'ack', receipt: settle, followUps: [], outcome: appended.outcome },
          ]);
    // The separate requests report a missing table or permission.
    return sending.then(
      (reply) => this.#after('status' in reply ? reply : (reply[0] as SettleOutcome)),
      () => this.#after(STALE),
    );
  }

  #after(outcome: CommitOutcome | SettleOutcome): SettleOutcome | Promise<SettleOutcome> {
    if (outcome.status === 'applied') return this.#applied('now' in outcome ? outcome.now : Date.now());
    this.#mayBeApplied ||= outcome.status === 'unknown';
    if (!this.#mayBeApplied) return STALE;
    return 'error' in outcome ? outcome : this.#afterLostReply().catch(failedSettlement);
  }

  /** The conflict may be with an earlier call whose reply was lost. Only a finished job can have left the history since. */
  async #afterLostReply(): Promise<SettleOutcome> {
    const { appended } = this;
    const [write] = this.writes as [StateWrite];
    const { record, now } = await (appended
      ? this.#client.read(appended.kind, appended.outcome.id)
      : this.#client.read(write.kind, write.name));
    const isOwn = appended
      ? originOf(record?.version)?.type === 'outcome'
      : record?.version === write.put?.version;
    return record === null || isOwn ? this.#applied(now) : STALE;
  }

  #applied(now: number): SettleOutcome {
    this.isApplied = true;
    for (const listener of this.onApplied) listener(now);
    return { status: 'applied' };
  }
}
