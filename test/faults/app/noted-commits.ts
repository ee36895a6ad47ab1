import type { BackendFactory, QueueBackend } from '@kinetis/nestjs-queue';
import type { HistoryWriter } from '../history/history-writer.js';
import { withMethods } from './with-methods.js';

/** A part of lib/contract/built-in/commit.ts, which the package does not export. */
export interface BuiltInBackend extends QueueBackend {
  commit(change: object): Promise<{ readonly status: string }>;
}

/** Records the first applied commit, which shows that the wrappers of a run have not turned commits off. */
export function withNotedCommits(factory: BackendFactory, history: HistoryWriter): BackendFactory {
  return async (context) => {
    const backend = (await factory(context)) as BuiltInBackend;
    let isNoted = false;
    return withMethods(backend, {
      async commit(change: object) {
        const outcome = await backend.commit(change);
        if (outcome.status === 'applied' && !isNoted) {
          isNoted = true;
          history.write({ kind: 'committed' });
        }
        return outcome;
      },
    });
  };
}
