import type { Scenario } from '../scenario.js';
import type { TargetKind } from '../target.js';
import type { RunResult } from '../run/execute.js';

/** One scenario on one target: the runs that it had, or why it has none. */
export interface Field {
  readonly scenario: Scenario;
  readonly target: TargetKind;
  /** Why it makes no sense, or what was missing; null where it was run. */
  readonly reason: string | null;
  readonly results: RunResult[];
  /** What kept a run from being held at all. */
  readonly errors: string[];
}

/** The run was held, its fault did what it should, and nothing was broken. */
export function isClean({ verdict }: RunResult): boolean {
  return verdict.violations.length === 0;
}

export function sumOf(results: readonly RunResult[], count: keyof RunResult['verdict']['counts']): number {
  return results.reduce((sum, { verdict }) => sum + verdict.counts[count], 0);
}

/** How many second deliveries, or copies of a repeated push, had a cause that the histories show. */
export function explainedOf(results: readonly RunResult[]): number {
  return results
    .flatMap(({ verdict }) => Object.values(verdict.causes))
    .reduce((sum, count) => sum + count, 0);
}
