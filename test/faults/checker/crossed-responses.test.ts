// @module-tag no-server
import { describe, expect, it } from 'vitest';
import { ON_A_CHANNEL, twoDone, type ScriptedRun } from './scripted-run.js';

type Answer = Parameters<ScriptedRun['settle']>[2];

const ACKED: Answer = {};
const ACK_UNKNOWN: Answer = { kind: 'settle-unknown' };
const DEFERRED: Answer = { operation: 'defer' };
const DEFER_UNKNOWN: Answer = { operation: 'defer', kind: 'settle-unknown' };

/** One worker runs job 0 twice as attempt 1, and gets both settlement responses only afterwards. */
function brokenBy(first: 'end' | 'threw', answers: readonly Answer[]): readonly string[] {
  const run = twoDone({ rules: ON_A_CHANNEL }).fault('injected', 'worker-1').start('worker-1', 0);
  run[first]('worker-1', 0).start('worker-1', 0).end('worker-1', 0);
  for (const answer of answers) run.settle('worker-1', 0, answer);
  return run.exit('worker-1').broken();
}

describe('responses to two deliveries of one attempt in one worker', () => {
  it.each([
    ['an unknown ack and an ack', 'end', [ACK_UNKNOWN, ACKED]],
    ['a deferral and an ack', 'threw', [DEFERRED, ACKED]],
    ['a deferral and an unknown ack', 'threw', [DEFERRED, ACK_UNKNOWN]],
    ['an unknown deferral and an ack', 'threw', [DEFER_UNKNOWN, ACKED]],
    ['an unknown deferral and an unknown ack', 'threw', [DEFER_UNKNOWN, ACK_UNKNOWN]],
  ] as const)('may come in either order: %s', (_, first, answers) => {
    expect(brokenBy(first, answers)).toEqual([]);
    expect(brokenBy(first, answers.toReversed())).toEqual([]);
  });

  it('may include a requeue that was sent before the only start', () => {
    const run = twoDone({ rules: ON_A_CHANNEL, jobsWait: true }).start('worker-1', 0);
    run
      .settle('worker-1', 0, { ...DEFERRED, sentUs: 1 })
      .end('worker-1', 0)
      .settle('worker-1', 0, ACKED);
    expect(run.broken()).toEqual([]);
  });

  it('explain nothing where both are acks that were applied', () => {
    expect(brokenBy('end', [ACKED, ACKED])).toEqual(['unexplained-duplicate']);
  });
});
