import type { Finding } from './diagnosis.js';

export function ok(topic: string, message: string): Finding {
  return { topic, level: 'ok', message, mend: null };
}

export function warning(topic: string, message: string, mend: string | null = null): Finding {
  return { topic, level: 'warning', message, mend };
}

export function problem(topic: string, message: string, mend: string): Finding {
  return { topic, level: 'problem', message, mend };
}

/** Warns if Node accepts any certificate with one of these TLS options. A falsy one stands for a connection without TLS. */
export function certificateFindings(tlsOptions: readonly unknown[], mend?: string): Finding[] {
  const given = tlsOptions.filter(Boolean).map((tls): unknown => Object(tls).rejectUnauthorized);
  const isOffByDefault = process.env['NODE_TLS_REJECT_UNAUTHORIZED'] === '0' && given.includes(undefined);
  if (!given.includes(false) && !isOffByDefault) return [];
  const setting = given.includes(false) ? '`rejectUnauthorized: false`' : 'NODE_TLS_REJECT_UNAUTHORIZED=0';
  const message =
    "The server's certificate is not verified, so anyone on the network path can pose as the server and read the " +
    'password and the jobs.';
  mend ??= `Remove ${setting}. For a private certificate authority, pass its certificate as the TLS option \`ca\`.`;
  return [warning('tls', message, mend)];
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
  if (Math.abs(aheadMs) - slackMs < CLOCK_TOLERANCE_MS)
    return ok('clock', "The server's clock agrees with this machine's.");
  const seconds = Math.round(Math.abs(aheadMs) / 100) / 10;
  const message =
    `The server's clock is ${seconds} s ${aheadMs > 0 ? 'ahead of' : 'behind'} this machine's. Leases and delays ` +
    "use the server's clock, and `pushedAt` uses the producer's.";
  return warning('clock', message, 'Synchronize both machines with NTP.');
}
