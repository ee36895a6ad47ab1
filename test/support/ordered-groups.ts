import { onTestFinished } from 'vitest';
import type { BackendFactory, QueueBackend } from '../../lib/contract/index.js';
import { testBackendContext } from '../../lib/testing.js';
import { BACKENDS } from './feature-sites.js';
import { isTested } from './servers.js';

export const ORDERED = { perGroup: { concurrency: 1, ordered: true } };

export const WITH_GROUPS = (
  ['memory', 'sqlite', 'postgres', 'mariadb', 'mysql', 'redis', 'redis-cluster'] as const
).filter(isTested);

/** Returns a function that opens another connection to one empty place, whose queue `default` has ordered groups. */
export async function orderedPlace(name: (typeof WITH_GROUPS)[number]): Promise<() => Promise<QueueBackend>> {
  const undos: (() => unknown)[] = [];
  onTestFinished(async () => {
    for (const undo of undos) await undo();
  });
  const options = { limits: { default: ORDERED } };
  const factory: BackendFactory = await BACKENDS[name]((undo) => undos.unshift(undo), options);
  let first: QueueBackend | undefined;
  return async () => {
    if (name === 'memory' && first !== undefined) return first;
    const backend = (first = await factory(testBackendContext()));
    undos.unshift(() => backend.close());
    return backend;
  };
}

/** Fails the jobs of a queue one by one, as in an ordered group, and returns their ids. */
export async function failAll(backend: QueueBackend, queue = 'default'): Promise<string[]> {
  const failure = { cause: 'exhausted', error: 'Error', message: 'down', stack: null } as const;
  const ids: string[] = [];
  for (;;) {
    const [item] = await backend.reserve([queue], 1);
    if (item === undefined) return ids;
    ids.push(JSON.parse(String(item.body)).id);
    await backend.settle([{ operation: 'fail', receipt: item.receipt, failure }]);
  }
}
