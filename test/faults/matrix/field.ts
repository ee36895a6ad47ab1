import type { Scenario } from '../scenario.js';
import type { TargetKind } from '../target.js';
import type { RunResult } from '../run/execute.js';

/** One scenario on one target, with its runs or the reason why it has none. */
export interface Field {
  readonly scenario: Scenario;
  readonly target: TargetKind;
  /** Why the scenario does not apply or could not run. Null if it ran. */
  readonly reason: string | null;
  readonly results: RunResult[];
  /** Errors that prevented a run from starting. */
  readonly errors: string[];
}

/** Whether the fault hit and no rule was violated. */
export function isClean({ verdict }: RunResult): boolean {
  return verdict.violations.length === 0;
}

export function sumOf(results: readonly RunResult[], count: keyof RunResult['verdict']['counts']): number {
  return results.reduce((sum, { verdict }) => sum + verdict.counts[count], 0);
}

/** The number of redeliveries and repeated pushes that have a cause in the history. */
export function explainedOf(results: readonly RunResult[]): number {
  return results
    .flatMap(({ verdict }) => Object.values(verdict.causes))
    .reduce((sum, count) => sum + count, 0);
}
