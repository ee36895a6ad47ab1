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
