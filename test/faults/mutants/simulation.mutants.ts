import type { SourceMutant, SourceMutants } from './mutant.js';

function patch(name: string, find: string, replace: string): SourceMutant['patches'] {
  return [{ file: `lib/features/${name}.ts`, find, replace }];
}

/** Each shows that a scene of the simulation reaches a promise of the guides. */
export const simulationMutants: SourceMutants = {
  'a signal ignores its key': {
    patches: patch('steps/steps', 'hashUniqueKey(key).slice(0, 20)', 'undefined'),
    caughtBy: { simulation: 'signal-repeated' },
  },
  'a debounced push joins a cancelled job': {
    patches: patch('debounce/debouncer', "?.state === 'waiting'", '?.state !== undefined'),
    caughtBy: { simulation: 'joined-dead-job' },
  },
  'a push joins a job that undoes its steps': {
    patches: patch('keys/ownership', 'record?.isFailing', 'false'),
    caughtBy: { simulation: 'joined-dead-job' },
  },
  'a push that joins a cancelled job loses its place in an ordered group': {
    patches: patch('keys/keyed-pushes', '!canPlaceBehind(entry, found)', 'true'),
    caughtBy: { simulation: 'overtaken' },
  },
  'an ordered group does not wait for a failure hook': {
    patches: [
      {
        file: 'lib/worker/hooks/failed-job-hook.ts',
        find: '&& isOrdered(delivery.job)',
        replace: '&& false',
      },
    ],
    caughtBy: { simulation: 'hook-overtaken' },
  },
  'retryMatching() retries the jobs of an ordered group concurrently': {
    patches: [{ file: 'lib/api/stored-jobs.ts', find: 'keepsOrder: true', replace: 'keepsOrder: false' }],
    caughtBy: { simulation: 'retry-overtaken' },
  },
  'a retry repeats a child that was cancelled after its start': {
    patches: patch('steps/children', "cancelled: 'keep'", "cancelled: 'replace'"),
    caughtBy: { simulation: 'child-repeated' },
  },
  'a stream of replacements keeps an idle worker from a key': {
    patches: patch('keys/key-record', 'sparedUntil: now + SPARED_MS', 'sparedUntil: undefined'),
    caughtBy: {
      file: 'test/features/keys/streams.test.ts',
      tests: ['runs a key that is replaced every 20 ms through an outbox'],
    },
  },
  'a job starts next to a running job of its key': {
    patches: patch('keys/key-runs', 'owner ?? others.find(isRunning)', 'owner'),
    caughtBy: { simulation: 'overlap', stories: '^keyedFailed/retry.lateDrop' },
  },
  'a flow counts a job as queued although its push has failed': {
    patches: patch('batches/batch-progress', 'states.markQueued(pushed,', 'states.markQueued(indexes,'),
    caughtBy: { simulation: 'lost', stories: '^flow/run/separate-store' },
  },
  'a stale delivery claims a job whose status is missing': {
    patches: patch(
      'tracking/job-status',
      'if (found === null) return !isStale;',
      'if (found === null) return true;',
    ),
    caughtBy: {
      file: 'test/features/tracking/job-status.test.ts',
      tests: ['is not created again by a stale delivery, whose job may have left the history'],
    },
    alsoCaughtBy: { simulation: 'outcome-changed', stories: '^shortHistory/' },
  },
  'a keyed push takes a failed read for a free key': {
    patches: patch(
      'keys/keyed-pushes',
      'if (!isForbidden(error)) this.#continueWithoutRecords(entries, error);',
      '',
    ),
    caughtBy: { simulation: 'duplicate-accepted', stories: '^keyedParked/dropUntracked' },
  },
  'an older tally of a batch overwrites a newer one': {
    patches: patch('batches/batch-record', 'tally.revision > (', 'tally.revision !== ('),
    caughtBy: {
      file: 'test/features/batches/batch-record.test.ts',
      tests: ['are those of the newest tally of each chunk, in whichever order the tallies arrive'],
    },
    alsoCaughtBy: { simulation: 'count-went-back', stories: '^busyBatch/run/one-server' },
  },
  'a step starts without the claim of its job': {
    patches: patch(
      'steps/attempts',
      'await session.assertClaim();\n    assertMayWork(session, runner.isOpen);',
      'assertMayWork(session, runner.isOpen);',
    ),
    caughtBy: { file: 'test/features/steps/lost-claim.test.ts', tests: ['does not start its next step'] },
    alsoCaughtBy: { simulation: 'claim-ignored' },
  },
  'a cursor is stored unencrypted': {
    patches: patch('steps/session', 'encryptResult(this.keyring, PURPOSES.cursor, plain)', 'plain'),
    caughtBy: { simulation: 'secret-stored' },
  },
  'the error of a child is stored unencrypted for its parent': {
    patches: patch('steps/child-errors', 'keyring.encrypt(PURPOSES.childError, thrown)', 'thrown'),
    caughtBy: { simulation: 'secret-stored' },
  },
};
