// The header's `graceRounds` holds several facts, because it is the only counter that every backend keeps through a requeue and
// resets at an operator's retry (ADR 0062). Only this file knows how they are stored. A custom backend may give it 32 bits.
//
// | Millions   | Meaning                                               |
// | ---------- | ----------------------------------------------------- |
// | 0          | The job cannot expire, or may have started            |
// | 1 to 2,000 | It is unstarted. Each above 1 is one `extraSeconds`   |
// | 2,001      | The message is a wake-up                              |
//
// The rest below a million is `postponedRounds`.

const MILLION = 1_000_000;
const WAKE_UP = 2_001;

export interface Marks {
  /** How long the job has waited for a worker that can rebuild it, in rounds of 30 seconds. */
  readonly postponedRounds: number;
  /** The job has `expiresInSeconds`, and has neither started nor been retried by an operator. */
  readonly isUnstarted: boolean;
  /** The time that an unstarted job has spent in chunks that were filling. It expires that much later. */
  readonly extraSeconds: number;
  /** The message continues a job that has parked between its steps (ADR 0070). */
  readonly isWakeUp: boolean;
}

/** An unreadable header has no marks. */
export function marksOf(header: { readonly graceRounds?: unknown } | null | undefined): Marks {
  const stored = typeof header?.graceRounds === 'number' ? header.graceRounds : 0;
  const millions = Math.floor(stored / MILLION);
  const isUnstarted = millions > 0 && millions < WAKE_UP;
  return {
    postponedRounds: stored % MILLION,
    isUnstarted,
    extraSeconds: isUnstarted ? millions - 1 : 0,
    isWakeUp: millions >= WAKE_UP,
  };
}

/** Returns the value to store. */
export function graceRoundsOf(marks: Partial<Marks>): number {
  const { postponedRounds = 0, isUnstarted, extraSeconds = 0, isWakeUp } = marks;
  if (isWakeUp) return WAKE_UP * MILLION + postponedRounds;
  return (isUnstarted ? Math.min(1 + extraSeconds, WAKE_UP - 1) * MILLION : 0) + postponedRounds;
}
