import { FEATURES_VERSION } from '../envelope.js';
import type { ClearFilter } from '../optional/queue-controls.js';

/** The jobs that are being cleared. Only a built-in backend gets these fields, because another would ignore them. */
export interface ClearScope extends ClearFilter {
  readonly group?: string;
  /** Gets each matching job that may have records, at least once. That job is neither removed nor counted. */
  readonly spare?: (id: string) => unknown;
  /** Removes the jobs that were spared so far. That can push jobs, so only a backend that will not see those may call it. */
  readonly removeSpared?: () => Promise<void>;
}

/** Whether a stored job, or a later job of its chain, may be tracked or belong to a batch. */
export function mayHaveRecords(version: unknown, body: string | Uint8Array): boolean {
  return Number(version) === FEATURES_VERSION && /"(track|batch)"/.test(Buffer.from(body).toString());
}

/** Applies `ClearFilter.pushedBefore` to a stored body, which may be malformed. */
export function wasPushedBefore(body: string | Uint8Array, time: Date): boolean {
  try {
    const { pushedAt } = JSON.parse(typeof body === 'string' ? body : new TextDecoder().decode(body));
    return (
      typeof pushedAt === 'string' && /^\d{4}-.+Z$/.test(pushedAt) && Date.parse(pushedAt) < time.getTime()
    );
  } catch {
    return false;
  }
}
