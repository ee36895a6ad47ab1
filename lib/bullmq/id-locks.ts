import { assertWritten, NEW_VERSION } from '../state/index.js';
import { keepOf } from './job-options.js';
import type { Store } from './store.js';
import { digestOf, type StoredForm } from './stored-job.js';

/** Locks each `jobId` of a call from its lookup to its push. Another job with that id could otherwise finish in between. */
export class IdLocks {
  readonly #busy = new Set<string | undefined>();
  readonly #held: string[] = [];
  readonly #tried: string[] = [];

  /** `local` has the ids that calls of the same `Queue` are adding, so that the first of them wins. */
  constructor(
    private readonly store: Store,
    private readonly local: Set<string>,
  ) {}

  /** It does not wait for a lock that another call has. */
  async take(forms: readonly StoredForm[]): Promise<void> {
    const kept = forms.filter(({ label }) => keepOf(label.opts.removeOnComplete).count !== 0);
    const ids = new Set(kept.flatMap(({ label }) => label.id ?? []));
    for (const result of await Promise.allSettled([...ids].map((id) => this.#takeOne(id))))
      if (result.status === 'rejected') throw result.reason;
  }

  isBusy({ label }: StoredForm): boolean {
    return this.#busy.has(label.id);
  }

  /** Never rejects, because a lock also expires. */
  async release(): Promise<void> {
    await Promise.all(this.#held.map((id) => this.store.idLocks.deleteIf(digestOf(id), NEW_VERSION)));
    for (const id of this.#tried) this.local.delete(id);
  }

  async #takeOne(id: string): Promise<void> {
    this.#busy.add(id);
    if (this.local.has(id)) return;
    this.local.add(id);
    this.#tried.push(id);
    const { idLocks } = this.store;
    const outcome = await idLocks.client.write(idLocks.creationOf(digestOf(id), {}));
    if (outcome.status === 'conflict') return;
    assertWritten([outcome]);
    this.#held.push(id);
    this.#busy.delete(id);
  }
}
