import type { SourceMutants } from './mutant.js';

/** Bugs in the code that all SQL dialects share. */
export const sqlMutants: SourceMutants = {
  'sql commits a part of a change': {
    patches: [{ file: 'lib/backends/sql/state/commits.ts', find: 'throw ROLL_BACK;', replace: ';' }],
    caughtBy: {
      file: 'test/state/commit.test.ts',
      backend: 'sqlite',
      tests: ['names the jobs whose keys are held, and changes nothing'],
    },
  },
  'sql commits while a handler starts': {
    patches: [
      { file: 'lib/backends/sql/state/sql-state-store.ts', find: 'await eventLoopTurn(0);', replace: ';' },
    ],
    caughtBy: {
      file: 'test/backends/sql/state/commits.test.ts',
      backend: 'sqlite',
      tests: ['has no transaction open while the caller of an earlier request goes on'],
    },
  },
  'sql lets one delivery be settled twice in a batch': {
    patches: [
      {
        file: 'lib/backends/sql/settle-batches.ts',
        find: 'keyOf: ({ receipt }) => receipt.key,',
        replace: '',
      },
    ],
    caughtBy: {
      suite: 'postgresql',
      cases: ['settlement: of two entries of a batch that ack one delivery, one is stale'],
    },
  },
  'sql takes a retried job for the holder of its ordered group': {
    patches: [{ file: 'lib/backends/sql/groups/retried-jobs.ts', find: 'id === heldBy', replace: 'false' }],
    caughtBy: {
      suite: 'sqlite',
      cases: ['fifo: the last job that failed does not go first when its empty group is retried'],
    },
  },
  'sql loses the follow-ups of an ack': {
    patches: [
      {
        file: 'lib/backends/sql/settle-batches.ts',
        find: 'if (due.length > 0) await dialect.insert(session, due);',
        replace: '',
      },
    ],
    caughtBy: {
      suite: 'sqlite',
      cases: ['chain: each job is there when the one before it was acknowledged, and not before'],
    },
  },
  'sql stores the follow-ups of an ack that is stale': {
    patches: [
      {
        file: 'lib/backends/sql/settle-batches.ts',
        find: 'applied[index] === true ? followUpsOf(entry.settlement) : []',
        replace: 'applied[index] === undefined ? [] : followUpsOf(entry.settlement)',
      },
    ],
    caughtBy: { suite: 'sqlite', cases: ['stale: an ack that is stale stores no follow-ups'] },
  },
  'sql takes a settlement without an answer for applied': {
    patches: [
      {
        file: 'lib/contract/failed-outcomes.ts',
        find: "return { status: error.code === 'QUEUE_SERVER_REFUSED' ? 'refused' : 'unknown', error };",
        replace:
          "return error.code === 'QUEUE_SERVER_REFUSED' ? { status: 'refused', error } : { status: 'applied' };",
      },
    ],
    caughtBy: {
      suite: 'postgresql',
      cases: ['silence: a release whose request is lost is unknown, and the job comes again'],
    },
  },
  'sql repeats a push whose answer was lost': {
    patches: [
      {
        file: 'lib/backends/sql/store-batches.ts',
        find: 'const stored = await this.#batcher.add(jobs);',
        replace: 'const stored = await this.#batcher.add(jobs).catch(() => this.#batcher.add(jobs));',
      },
    ],
    caughtBy: {
      suite: 'postgresql',
      cases: ['silence: a push whose answer is lost rejects, and never as if nothing had been sent'],
    },
  },
};
