import type { SourceMutants, SourcePatch } from './mutant.js';

function code(name: string, find: string, replace: string): SourcePatch {
  return { file: `lib/features/schedules/${name}.ts`, find, replace };
}

function caughtBy(file: string, ...tests: [string, ...string[]]): SourceMutants[string]['caughtBy'] {
  return { file: `test/features/schedules/${file}.test.ts`, tests };
}

export const scheduleMutants: SourceMutants = {
  'a schedule never repeats the push of a crashed worker': {
    patches: [code('schedule-record', '...expiry, due: { inMs: TIMER_LEASE_MS }', '...expiry')],
    caughtBy: caughtBy(
      'crashes',
      'finishes the firing of a crashed worker whose schedule no other code declares',
    ),
  },
  'a schedule keeps only one timing in a rolling deploy': {
    patches: [code('schedule-record', '(isShared && each', '(false && each')],
    caughtBy: caughtBy(
      'firing',
      'survive a rolling deploy, in which old and new code each fire what they declare',
    ),
  },
};
