// Rejects a `password` or an `ssl` of sql() that would be ignored, unless it agrees with the one in effect.
import { isDeepStrictEqual } from 'node:util';
import { QueueConfigurationException } from '../../contract/index.js';
import { modeOf, type Tls } from './database-url.js';
import { driverSettingsOf, type SqlSource } from './source.js';

export function assertInEffect(
  owner: string,
  { password, ssl }: { readonly password?: unknown; readonly ssl?: Tls },
  source: SqlSource,
): void {
  const reject = (name: string, advice: string): never => {
    const fix =
      source.kind === 'server'
        ? advice
        : 'It applies only to the "url" or "connection" of a server. Remove it';
    throw new QueueConfigurationException(
      `${owner}: the option "${name}" would be ignored, and differs from the setting in effect. ${fix}.`,
    );
  };
  if (password && password !== passwordOf(source))
    reject('password', 'Put a fixed password in the URL or in "connection.password", or pass a function');
  if (ssl !== undefined && !tlsOf(source).every((tls) => agrees(ssl, tls)))
    reject('ssl', 'Set TLS only in "connection.ssl" or in its URL');
}

function passwordOf(source: SqlSource): unknown {
  if (source.kind !== 'server') return driverSettingsOf(source)?.password;
  const { password, driver } = source.server;
  return password || (driver === 'postgresql' ? process.env['PGPASSWORD'] : undefined);
}

/** Returns each TLS setting that a connection may use. */
function tlsOf(source: SqlSource): readonly Tls[] {
  if (source.kind === 'orm') {
    const options = Object(source.orm.config?.get('driverOptions'));
    return [options.ssl ?? options.connection?.ssl];
  }
  if (source.kind !== 'server') return [driverSettingsOf(source)?.ssl];
  const { tls, driver } = source.server;
  const isUpToPg = tls[0] === undefined && driver === 'postgresql';
  return isUpToPg ? [/^(prefer|require|verify-|no-verify)/.test(process.env['PGSSLMODE'] ?? '')] : tls;
}

function agrees(wanted: boolean | object, tls: Tls): boolean {
  if (wanted === tls || !wanted || !tls) return Boolean(wanted) === Boolean(tls);
  if (wanted === true) return modeOf([tls]) === 'verify-full';
  return Object.entries(wanted).every(([key, value]) => isDeepStrictEqual(value, Object(tls)[key]));
}
