/** Jobs that are pushed in the same millisecond share the texts of their time: to write one takes longer than the rest of an id. */
let ms = NaN;
let iso = '';
let hex = '';

function look(): void {
  const now = Date.now();
  if (now === ms) return;
  ms = now;
  iso = new Date(now).toISOString();
  hex = now.toString(16).padStart(12, '0');
}

/** Now, as RFC 3339 in UTC. */
export function isoNow(): string {
  look();
  return iso;
}

/** The milliseconds since 1970 in 12 hexadecimal digits. */
export function hexNow(): string {
  look();
  return hex;
}
