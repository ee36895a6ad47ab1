// What the producer, the backends and the worker share about `expiresInSeconds` (ADR 0062).

/** The key of a backend's own clock, which a test can move. It returns milliseconds since 1970. */
export const CLOCK = Symbol('kinetis-queue:clock');

/** The time from which due times are set, and with which they are compared. */
export function nowOn(backend: object): number {
  return (backend as { [CLOCK]?(): number })[CLOCK]?.() ?? Date.now();
}

/**
 * Returns a stored body with a new due time, in milliseconds since 1970. With null, the job no longer expires. Returns
 * undefined if nothing changes, or if the body is not that of a job. Unknown fields are kept.
 */
export function withDueTime(body: string, at: number | null): string | undefined {
  try {
    const fields = JSON.parse(body) as { readonly dueAt?: unknown; readonly class?: unknown };
    const expires = typeof fields.dueAt === 'number';
    if (!expires && (at === null || fields.class === undefined)) return undefined;
    const readyAt = at === null ? undefined : Math.ceil(at);
    return JSON.stringify({ ...fields, readyAt, ...(expires && { dueAt: readyAt }) });
  } catch {
    return undefined;
  }
}

/** Returns the `readyAt` of a job that is stored now. */
export function readyAfter(delaySeconds: number): number | undefined {
  return delaySeconds > 0 ? Math.ceil(Date.now() + delaySeconds * 1_000) : undefined;
}
