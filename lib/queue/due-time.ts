/**
 * Returns a stored body with a new due time, in milliseconds since 1970. Returns undefined if the body has no due time,
 * or is not JSON. Unknown fields are kept.
 */
export function withDueTime(body: string, at: number): string | undefined {
  try {
    const fields = JSON.parse(body) as { readonly dueAt?: unknown };
    return typeof fields.dueAt === 'number' ? JSON.stringify({ ...fields, dueAt: Math.ceil(at) }) : undefined;
  } catch {
    return undefined;
  }
}
