import type { SourceMutants, SourcePatch } from './mutant.js';

function code(name: string, find: string, replace: string): SourcePatch {
  return { file: `lib/features/tracking/${name}.ts`, find, replace };
}

function caughtBy(file: string, ...tests: [string, ...string[]]): SourceMutants[string]['caughtBy'] {
  return { file: `test/features/tracking/${file}.test.ts`, tests };
}

export const trackingMutants: SourceMutants = {
  'tracking acks a job whose outcome is not recorded': {
    patches: [code('tracked-runs', 'return isFinal ? this.requeue(', 'return false ? this.requeue(')],
    caughtBy: caughtBy('worker', 'requeues a finished job if it lasts for a whole lease'),
  },
  'tracking runs a job again after its success': {
    patches: [code('claim', "found?.state === 'succeeded' || ", '')],
    caughtBy: caughtBy('crashes', 'of a worker leaves a chain that succeeds, with its results and progress'),
  },
  'tracking forgets a cancellation while the job is still queued': {
    patches: [code('job-records', '!isFinished(state) || record.isQueued', '!isFinished(state)')],
    caughtBy: caughtBy('worker', 'drops a cancelled job whose delay is longer than the retention'),
  },
};
