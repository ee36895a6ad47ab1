/** What the TLS options of a connection leave unchecked. It is null without TLS too. */
export type Unverified = 'certificate' | 'host name' | null;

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

/** Asks the driver's connection, because a URL, a pool, an ORM or the environment may have chosen its options. */
export function unverifiedOn(raw: object): Unverified {
  const { ssl, config, info } = raw as Connection;
  if (ssl) {
    const { rejectUnauthorized = process.env['NODE_TLS_REJECT_UNAUTHORIZED'] !== '0' }: TlsOptions =
      Object(ssl);
    return rejectUnauthorized ? null : 'certificate';
  }
  if (!config?.ssl) return info?.requireValidCert === false ? 'certificate' : null;
  if (config.ssl.rejectUnauthorized === false) return 'certificate';
  // A private CA vouches for the server without the name. Anyone can get a certificate from a public one.
  return config.ssl.verifyIdentity || config.ssl.ca !== undefined ? null : 'host name';
}
