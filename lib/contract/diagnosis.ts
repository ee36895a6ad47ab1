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
  /** Returns a problem if the server can be read, but rejects pushes. It changes nothing, and the dashboard calls it often. */
  checkWrites?(): Promise<readonly Finding[]>;
}

export function canDiagnose(backend: QueueBackend): backend is DiagnosingBackend {
  return 'diagnose' in backend && typeof backend.diagnose === 'function';
}
