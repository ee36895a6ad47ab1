/**
 * Calls `send` while an option of a driver is off. It is for the options that a query cannot override, and that the driver
 * reads before `send` returns. No other query can therefore see the change.
 */
export function withoutOption<T>(options: object | undefined, name: string, send: () => T): T {
  const given = options as Record<string, unknown> | undefined;
  const value = given?.[name];
  if (given === undefined || !value) return send();
  given[name] = undefined;
  try {
    return send();
  } finally {
    given[name] = value;
  }
}
