// Several checks can see one event, such as a crash. This leaves one finding for it.
//
// | This finding               | Replaces                                                                     |
// | -------------------------- | ---------------------------------------------------------------------------- |
// | `no-worker`                | `stalled` and `silent-worker`, whose details it adds, and `schedule-overdue` |
// | `stalled`                  | `silent-worker`, whose details it adds                                       |
// | `failing`, `unknown-class` | Other failures with the same error                                           |
// | `schedule-failing`         | `failing`, if all its jobs have the schedule's class and error               |
// | `schedule-blocked`         | `hung`, for the blocking job                                                 |
// | `workers-busy`             | `slower`                                                                     |
// | `limit`                    | The pause or override that holds the jobs back                               |
import { sentences } from './evidence.js';
import type { HealthFinding } from './finding.js';

/** A finding as a check returns it. The keys come from `eventIn()`. */
export interface Found extends HealthFinding {
  /** The events that it reports in full. */
  readonly covers?: readonly string[] | undefined;
  /** It is left out if another finding covers one of these events. A note covers only notes. */
  readonly coveredBy?: readonly string[] | undefined;
  /** What that other finding adds to its message. */
  readonly aside?: string | undefined;
}

export function eventIn(queue: string | null, event: string): string {
  return `${queue} ${event}`;
}

/** Of two findings that cover each other, the first stays. It gets the higher of their levels. */
export function withoutRepeats(all: readonly Found[]): HealthFinding[] {
  const kept = [...all];
  for (let index = kept.length - 1; index >= 0; index -= 1) {
    const repeat = kept[index] as Found;
    const cover = kept.find((other) => other !== repeat && isCovered(repeat, other));
    if (cover === undefined) continue;
    kept[kept.indexOf(cover)] = {
      ...cover,
      level: repeat.level === 'problem' ? 'problem' : cover.level,
      message: sentences(cover.message, repeat.aside),
      covers: [...(cover.covers ?? []), ...(repeat.covers ?? [])],
      aside: cover.aside && sentences(cover.aside, repeat.aside),
    };
    kept.splice(index, 1);
  }
  return kept.map(({ covers: _, coveredBy: __, aside: ___, ...finding }) => finding);
}

function isCovered({ level, coveredBy = [] }: Found, other: Found): boolean {
  return (level === 'ok' || other.level !== 'ok') && coveredBy.some((key) => other.covers?.includes(key));
}
