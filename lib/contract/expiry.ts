// What the producer, the backends and the worker share about `expiresInSeconds` (ADR 0062).

/**
 * A job that expires is pushed with this many `graceRounds`, on top of which its rounds are counted. A requeue keeps the
 * mark and an operator's retry resets it, which no other field of the header shows.
 */
export const UNSTARTED_MARK = 1_000_000;

/** The key of a backend's own clock, which a test can move. It returns milliseconds since 1970. */
export const CLOCK = Symbol('kinetis-queue:clock');

/** The time from which due times are set, and with which they are compared. */
export function nowOn(backend: object): number {
  return (backend as { [CLOCK]?(): number })[CLOCK]?.() ?? Date.now();
}

/**
 * Returns a stored body with a new due time, in milliseconds since 1970. With null, the job no longer expires. Returns
 * undefined if the body has no due time, or is not JSON. Unknown fields are kept.
 */
export function withDueTime(body: string, at: number | null): string | undefined {
  try {
    const fields = JSON.parse(body) as { readonly dueAt?: unknown };
    if (typeof fields.dueAt !== 'number') return undefined;
    return JSON.stringify({ ...fields, dueAt: at === null ? undefined : Math.ceil(at) });
  } catch {
    return undefined;
  }
}
