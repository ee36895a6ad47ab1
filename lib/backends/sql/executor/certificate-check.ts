import { certificateFindings, warning } from '../../../contract/findings.js';
import type { Finding } from '../../../contract/index.js';

interface TlsOptions {
  readonly rejectUnauthorized?: boolean;
  readonly verifyIdentity?: boolean;
  readonly ca?: unknown;
}

/** The TLS settings that pg, mysql2 and mariadb keep on a connection, in this order. */
interface Connection {
  readonly ssl?: boolean | TlsOptions;
  readonly config?: { readonly ssl?: false | TlsOptions };
  readonly info?: { readonly requireValidCert?: boolean };
}

const VERIFY =
  'use sslmode=verify-full, with sslrootcert=<CA file> for a private CA, and remove `rejectUnauthorized: false` and ' +
  'NODE_TLS_REJECT_UNAUTHORIZED=0';

/** Asks the driver's connection, because a URL, a pool, an ORM or the environment may have chosen its options. */
export function tlsFindingsOn(raw: object): Finding[] {
  const { ssl, config, info } = raw as Connection;
  // Only pg follows NODE_TLS_REJECT_UNAUTHORIZED.
  const rejectUnauthorized = (config?.ssl ? config.ssl.rejectUnauthorized : info?.requireValidCert) !== false;
  const findings = certificateFindings([ssl || { rejectUnauthorized }], VERIFY);
  // A private CA vouches for the server without the name. Anyone can get a certificate from a public one.
  if (findings.length > 0 || !config?.ssl || config.ssl.verifyIdentity || config.ssl.ca !== undefined)
    return findings;
  const message =
    'mysql2 accepts a certificate for any host name, so it may belong to a server that impersonates yours';
  return [warning('tls', message, 'set `verifyIdentity: true` or `ca` in its `ssl` option')];
}
