import { readFileSync } from 'node:fs';
import { QueueConfigurationException } from '../../contract/index.js';

/** The `ssl` option of a driver. Undefined leaves the choice to the driver, and pg then reads PGSSLMODE. */
export type Tls = boolean | object | undefined;

/** The query of a URL. Its names are in lower case, without hyphens and underscores. */
export interface UrlParameters {
  readonly owner: string;
  readonly unread: ReadonlyMap<string, { readonly name: string; readonly value: string }>;
  /** Returns the value of the first of these parameters that is present, and marks it as applied. */
  take(...names: string[]): string | undefined;
}

/** The modes of libpq, and how other tools spell them. */
const MODES = {
  disable: /^(disabled?|false|0|no|off)$/i,
  allow: /^allow$/i,
  prefer: /^prefer(red)?$/i,
  require: /^(required?|(no|skip)-verify|accept_invalid_certs)$/i,
  'verify-ca': /^verify[-_]ca$/i,
  'verify-full': /^(verify[-_](full|identity)|strict|true|1|yes|on)$/i,
};

type Mode = keyof typeof MODES;

/** Returns the TLS settings that the parameters ask for, in the order in which to try them. */
export function readTls(parameters: UrlParameters, host: string, isPostgresql: boolean): readonly Tls[] {
  const { owner, take, unread } = parameters;
  // libpq never encrypts a Unix socket.
  if (host.startsWith('/')) return [undefined];
  if (unread.get('ssl')?.value.startsWith('{')) return [parseJson(owner, take('ssl') ?? '')];
  const hasFiles = ['sslrootcert', 'sslca', 'sslcert'].some((name) => unread.has(name));
  const mode = readMode(parameters) ?? (hasFiles ? 'verify-full' : undefined);
  if (mode === undefined || mode === 'disable') {
    if (mode === undefined) assertNoTlsRequest(parameters);
    return [mode === undefined ? undefined : false];
  }
  const files = readFiles(parameters);
  const unverified = { ...files, rejectUnauthorized: false };
  if (mode === 'allow' && isPostgresql) return [false, unverified];
  if (mode === 'allow' || mode === 'prefer') return [unverified, false];
  // Without `host`, Node would compare the certificate of an IP address with "localhost".
  if (mode === 'verify-full') return [{ ...files, host: host || 'localhost' }];
  if (files.ca !== undefined)
    return [{ ...files, verifyIdentity: false, checkServerIdentity: () => undefined }];
  if (mode === 'require') return [unverified];
  // Anyone can get a certificate from a public authority, so checking against those without the name proves nothing.
  return fail(
    owner,
    'has sslmode=verify-ca but no CA. Add sslrootcert=<CA file>, or use sslmode=verify-full.',
  );
}

function readMode({ owner, take, unread }: UrlParameters): Mode | undefined {
  const read = (...names: string[]): Mode | undefined => {
    const value = take(...names);
    if (value === undefined) return undefined;
    const modes = Object.keys(MODES) as Mode[];
    return (
      modes.find((mode) => MODES[mode].test(value)) ??
      fail(
        owner,
        `has an unknown value for ${names.join(' or ')}. Use sslmode with one of ${modes.join(', ')}.`,
      )
    );
  };
  const mode = read('sslmode') ?? read('ssl', 'tls');
  if (mode === 'disable') return mode;
  // These come from Prisma and JDBC, where one parameter turns on encryption and another one verification.
  const isRequired = [read('usessl'), read('requiressl')].includes('verify-full');
  const verification = read('sslaccept', 'verifyservercertificate');
  if (verification === 'verify-full' || unread.get('sslrootcert')?.value === 'system') return 'verify-full';
  return mode ?? (isRequired || verification === 'require' ? 'require' : undefined);
}

function readFiles({ owner, take }: UrlParameters): { readonly ca?: string } {
  const read = (...names: string[]): string | undefined => {
    const path = take(...names);
    try {
      return path === undefined || path === 'system' ? undefined : readFileSync(path, 'utf8');
    } catch (error) {
      return fail(owner, `has a file in ${names[0]} that cannot be read (${String(error)}). Check its path.`);
    }
  };
  const [ca, cert, key] = [read('sslrootcert', 'sslca'), read('sslcert'), read('sslkey')];
  // Prisma names the CA in sslcert. A client certificate is of no use without its key.
  const files = key === undefined ? { ca: ca ?? cert } : { ca, cert, key, passphrase: take('sslpassword') };
  return Object.fromEntries(Object.entries(files).filter(([, value]) => value !== undefined));
}

/** mysql2 takes its TLS options as JSON in the `ssl` parameter. */
function parseJson(owner: string, json: string): object {
  try {
    return JSON.parse(json) as object;
  } catch {
    return fail(owner, 'has invalid JSON in its ssl parameter. Use sslmode=verify-full instead.');
  }
}

/** A warning would not be enough here, because the password would be sent unencrypted. */
function assertNoTlsRequest({ owner, unread }: UrlParameters): void {
  for (const [key, { name, value }] of unread) {
    const isOptional = [MODES.disable, MODES.allow, MODES.prefer].some((mode) => mode.test(value));
    if (!/^(use|require)?(ssl|tls)/.test(key) || isOptional) continue;
    fail(
      owner,
      `has the parameter "${name.slice(0, 40)}", which does not turn on TLS. Add sslmode=verify-full.`,
    );
  }
}

function fail(owner: string, problem: string): never {
  throw new QueueConfigurationException(`${owner} ${problem}`);
}
