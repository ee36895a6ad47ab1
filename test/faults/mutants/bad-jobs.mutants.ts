import type { CaughtByTests, SourceMutant, SourceMutants } from './mutant.js';

function patch(name: string, find: string, replace: string): SourceMutant['patches'] {
  return [{ file: `lib/worker/${name}.ts`, find, replace }];
}

function caughtBy(test: string): CaughtByTests {
  return { file: 'test/worker/isolation/bad-jobs.test.ts', tests: [test], startsApps: true };
}

export const badJobMutants: SourceMutants = {
  'a job near its crash limit does not run alone': {
    patches: patch('hooks/worker-features', '    alone,\n', ''),
    caughtBy: { simulation: 'neighbour-failed' },
  },
  'a program that the stop signal has ended costs its job an attempt': {
    patches: patch('delivery/stop-signal', 'if (end === null) return undefined;', 'return undefined;'),
    caughtBy: { simulation: 'wrong-attempt' },
  },
  'a blocked child outlives its worker': {
    patches: patch('isolation/child-guard', 'while (hasParent()) {', 'while (true) {'),
    caughtBy: { scenario: 'isolated-killed', target: 'sqlite', seed: 1, rules: ['orphan'] },
  },
  'a blocked child is not killed after a lost lease': {
    patches: patch('isolation/isolated-run', 'reason instanceof LeaseLostException', 'false'),
    caughtBy: caughtBy('is killed after a lost lease, without the whole grace'),
  },
  'a job gets no second run after its reused child dies': {
    patches: patch('isolation/isolated-run', 'isOwnFault = isFresh ||', 'isOwnFault = true ||'),
    caughtBy: caughtBy('a job that crashes runs only once more'),
  },
};
