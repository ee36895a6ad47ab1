import type { Finding } from './diagnosis.js';

/** Warns if Node accepts any certificate with one of these TLS options. A falsy one stands for a connection without TLS. */
export function certificateFindings(tlsOptions: readonly unknown[]): Finding[] {
  const given = tlsOptions.filter(Boolean).map((tls): unknown => Object(tls).rejectUnauthorized);
  const isOffByDefault = process.env['NODE_TLS_REJECT_UNAUTHORIZED'] === '0' && given.includes(undefined);
  if (!given.includes(false) && !isOffByDefault) return [];
  const setting = given.includes(false) ? '`rejectUnauthorized: false`' : 'NODE_TLS_REJECT_UNAUTHORIZED=0';
  return [
    {
      topic: 'tls',
      level: 'warning',
      message:
        "The server's certificate is not verified, so anyone on the network path can pose as the server and read the " +
        'password and the jobs.',
      mend: `Remove ${setting}. For a private certificate authority, pass its certificate as the TLS option \`ca\`.`,
    },
  ];
}
