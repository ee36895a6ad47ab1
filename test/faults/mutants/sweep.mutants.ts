import type { SourceMutant, SourceMutants } from './mutant.js';

function mutant(
  [name, find, replace]: readonly [file: string, find: string, replace: string],
  simulation: string,
  stories: string,
): SourceMutant {
  return { patches: [{ file: `lib/features/${name}.ts`, find, replace }], caughtBy: { simulation, stories } };
}

/** Each does harm only if a fault hits one particular request, or in one starting state. */
export const sweepMutants: SourceMutants = {
  'a canceller leaves no timer for a parked job': mutant(
    ['tracking/cancellation', 'await tracker.steps.beforeCancel(id, seen);', ''],
    'undo-lost',
    '^awaitingSignal/cancel/',
  ),
  'a schedule gives up a job whose push is refused': mutant(
    ['schedules/firing', 'staysPending(outcome) &&', "outcome.status === 'unknown' &&"],
    'schedule-stranded',
    '^schedule/run/separate-store',
  ),
  'the repair of a batch does not push a retried member': mutant(
    [
      'batches/batch-progress',
      'new Set(isRepair ? [] : pushing)',
      'new Set(isRepair ? states.indexesOf(MEMBER.retried) : pushing)',
    ],
    'batch-stranded',
    '^failedUntrackedMember/retryBatch',
  ),
  'a retried parent restarts while its child owes an undo': mutant(
    ['steps/rounds', 'if (debtor) {', 'if (false) {'],
    'round-before-undo',
    '^childOwingUndoTwice/retry/',
  ),
  'the repair of a cancellation does not tell the parent': mutant(
    ['steps/steps', 'await this.#tellParent(id, parent);\n    return value', 'return value'],
    'not-repaired',
    '^childInBackoff/cancelChild/one-server',
  ),
};
