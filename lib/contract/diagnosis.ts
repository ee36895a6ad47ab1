import type { QueueBackend } from './queue-backend.js';

/** `ok` needs no action, `warning` deserves a look, and `problem` breaks a guarantee. */
export type FindingLevel = 'ok' | 'warning' | 'problem';

/** The result of one check. It never contains a secret or a payload. */
export interface Finding {
  /** What was checked, such as "schema", "grants" or "clock". */
  readonly topic: string;
  readonly level: FindingLevel;
  readonly message: string;
  /** How to fix it, or null if there is nothing to do. */
  readonly mend: string | null;
}

/**
 * A backend that can check the settings, permissions and clock of its server. This is not a capability, because only
 * `doctor` uses it.
 */
export interface DiagnosingBackend extends QueueBackend {
  /**
   * Changes nothing. `queues` are those that the user named, and may be empty. If `connect()` does not contact the server,
   * return a finding with the topic "server". Throws a `QueueServerException` if the server is unreachable.
   */
  diagnose(queues: readonly string[]): Promise<readonly Finding[]>;
}

export function canDiagnose(backend: QueueBackend): backend is DiagnosingBackend {
  return 'diagnose' in backend && typeof backend.diagnose === 'function';
}

/** Clocks that differ by this much get a warning. */
const CLOCK_TOLERANCE_MS = 1_000;

/**
 * Compares the clock of a server with ours. `before` and `after` are our times around the request, so the result is
 * accurate to half the round trip.
 */
export function clockFinding(serverMs: number, before: number, after: number): Finding {
  const aheadMs = serverMs - (before + after) / 2;
  const slackMs = (after - before) / 2;
  if (Math.abs(aheadMs) - slackMs < CLOCK_TOLERANCE_MS) {
    return {
      topic: 'clock',
      level: 'ok',
      message: "The server's clock agrees with this machine's.",
      mend: null,
    };
  }
  const seconds = Math.round(Math.abs(aheadMs) / 100) / 10;
  return {
    topic: 'clock',
    level: 'warning',
    message:
      `The server's clock is ${seconds} s ${aheadMs > 0 ? 'ahead of' : 'behind'} this machine's. Leases and delays ` +
      "use the server's clock, and `pushedAt` uses the producer's.",
    mend: 'Synchronize both machines with NTP.',
  };
}
