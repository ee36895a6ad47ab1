import {
  type BackendFactory,
  ConnectionFailed,
  OutcomeUnknown,
  type QueueBackend,
  ServerRefused,
  type SettleOutcome,
  type StateStore,
  type StateStoreBackend,
  type StoreOutcome,
} from '@kinetis/nestjs-queue';
import type { HistoryWriter } from '../history/history-writer.js';
import { Random } from '../../support/random.js';
import type { BuiltInBackend } from './noted-commits.js';
import { withMethods } from './with-methods.js';

/** How a call fails: rejected, never sent, or applied without a response. */
type Way = 'refused' | 'not-sent' | 'not-answered';

/** Makes the fraction FAULT_FAILING of backend calls and state writes fail, chosen by FAULT_SEED. Does nothing if it is unset. */
export function withFailingCalls(factory: BackendFactory, history: HistoryWriter): BackendFactory {
  const share = Number(process.env['FAULT_FAILING'] ?? '0');
  if (share === 0) return factory;
  return async (context) => {
    const backend = await factory(context);
    const calls = new FailingCalls(backend, history, share);
    let state: StateStore | undefined;
    return withMethods(backend, {
      stateStore: () => (state ??= calls.stateStore((backend as StateStoreBackend).stateStore())),
      store: calls.answering('store'),
      settle: calls.answering('settle'),
      reserve: calls.reserve,
      commit: calls.commit,
    });
  };
}

function outcomeOf(way: Way) {
  return way === 'refused'
    ? ({ status: 'refused', error: new ServerRefused('injected: refused') } as const)
    : ({ status: 'unknown', error: new OutcomeUnknown(`injected: ${way}`) } as const);
}

class FailingCalls {
  readonly #random: Random;
  #number = 1_000;

  constructor(
    private readonly backend: QueueBackend,
    private readonly history: HistoryWriter,
    private readonly share: number,
  ) {
    this.#random = new Random(
      Number(process.env['FAULT_SEED'] ?? '0') +
        history.name.length +
        history.name.charCodeAt(history.name.length - 1),
    );
  }

  /** `store` and `settle` return an outcome for each entry instead of throwing. */
  answering(method: 'store' | 'settle') {
    return async (
      entries: readonly { readonly operation?: string }[],
      ...rest: unknown[]
    ): Promise<readonly (StoreOutcome | SettleOutcome)[]> => {
      const call = this.backend[method].bind(this.backend) as (
        ...args: unknown[]
      ) => Promise<readonly (StoreOutcome | SettleOutcome)[]>;
      const way = this.#way(['refused', 'not-sent', 'not-answered']);
      if (way === null) return call(entries, ...rest);
      for (const { operation = 'store' } of entries) this.#tell(way, operation);
      if (way === 'not-answered') await call(entries, ...rest);
      return entries.map(() => outcomeOf(way));
    };
  }

  stateStore(store: StateStore): StateStore {
    const write: StateStore['write'] = async (writes, options) => {
      const way = this.#way(['refused', 'not-sent', 'not-answered']);
      if (way === null) return store.write(writes, options);
      this.#tell(way, 'state');
      if (way === 'not-answered') await store.write(writes, options);
      return writes.map(() => outcomeOf(way));
    };
    return withMethods(store, { write });
  }

  readonly commit: BuiltInBackend['commit'] = async (change) => {
    const backend = this.backend as BuiltInBackend;
    const way = this.#way(['refused', 'not-sent', 'not-answered']);
    if (way === null) return backend.commit(change);
    this.#tell(way, 'commit');
    if (way === 'not-answered') await backend.commit(change);
    return outcomeOf(way);
  };

  /** Without leases, a reserve with no response means a lost connection, which other scenarios cover. */
  readonly reserve: QueueBackend['reserve'] = async (...args) => {
    const hasLeases = this.backend.capabilities.extend;
    const way = this.#way(hasLeases ? ['refused', 'not-sent', 'not-answered'] : ['refused', 'not-sent']);
    if (way === null) return this.backend.reserve(...args);
    this.#tell(way, 'reserve');
    if (way === 'refused') throw new ServerRefused('injected: refused');
    if (way === 'not-sent') throw new ConnectionFailed('injected: not sent');
    await this.backend.reserve(...args);
    throw new OutcomeUnknown('injected: not answered');
  };

  #way(ways: readonly Way[]): Way | null {
    return this.#random.chance(this.share) ? this.#random.pick(ways) : null;
  }

  #tell(way: Way, operation: string): void {
    this.#number += 1;
    const detail = `${operation} ${way}`;
    this.history.write({
      kind: 'fault',
      fault: 'injected',
      of: this.history.name,
      number: this.#number,
      detail,
    });
  }
}
