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
  'a retry repeats a child that was cancelled after its start': {
    patches: patch('steps/children', "cancelled: 'keep'", "cancelled: 'replace'"),
    caughtBy: { simulation: 'child-repeated' },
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
};
