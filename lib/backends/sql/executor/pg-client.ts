import type { EventEmitter } from 'node:events';
import type { Duplex } from 'node:stream';
import { QueueConfigurationException } from '../../../contract/index.js';
import { type ChannelBinding, readChannelBinding } from '../database-url.js';
import type { Options, Unconnected } from './server-connection.js';

export type PgClientClass = new (options: Options) => Unconnected;

/** The members of pg's client that it does not document. */
interface PgInternals {
  readonly connection: EventEmitter & { readonly stream: Duplex };
  readonly connectionParameters?: { query_timeout: unknown };
  readonly saslSession?: { readonly mechanism: string } | null;
  /** Absent before pg 8.14. */
  enableChannelBinding?: boolean;
}

const BOUND_MECHANISM = 'SCRAM-SHA-256-PLUS';

/** Creates a client that has not connected yet. `binding` defaults to that of the connection string or the environment. */
export function newPgClient(
  Client: PgClientClass,
  options: Options,
  binding: ChannelBinding | undefined = bindingOf(options),
): Unconnected {
  const client = new Client(options) as Unconnected & PgInternals;
  // As an option, 0 would lose against pg.defaults and the connection string.
  if (client.connectionParameters !== undefined) client.connectionParameters.query_timeout = 0;
  if (binding === undefined || binding === 'disable') return client;
  if (client.enableChannelBinding !== undefined) {
    client.enableChannelBinding = true;
    if (binding === 'require') requireBinding(client);
  } else if (binding === 'require') {
    throw new QueueConfigurationException(
      'sql(): channel_binding=require needs pg 8.14 or later. Upgrade pg, or set channel_binding=prefer.',
    );
  }
  return client;
}

function bindingOf({ connectionString }: Options): ChannelBinding | undefined {
  const query = typeof connectionString === 'string' ? connectionString.split('?')[1] : undefined;
  return readChannelBinding(
    'sql(): connectionString',
    new URLSearchParams(query).get('channel_binding') || undefined,
  );
}

/**
 * pg uses channel binding only if the server offers it, and an impostor would not. These listeners run before those of pg,
 * so the socket is closed before pg can respond to a weaker request with the password or its hash.
 */
function requireBinding(client: PgInternals): void {
  const { connection } = client;
  const refuse = (): void => {
    const message =
      'channel_binding is "require", but the server did not authenticate with channel binding. It needs TLS and a ' +
      'scram-sha-256 login. If the server cannot offer those, set channel_binding=prefer and sslmode=verify-full';
    connection.emit('error', new Error(message));
    connection.stream.destroy();
  };
  let isProven = false;
  connection
    .prependListener('authenticationCleartextPassword', refuse)
    .prependListener('authenticationMD5Password', refuse)
    .prependListener('authenticationSASL', ({ mechanisms }: { mechanisms: readonly string[] }) => {
      if (!mechanisms.includes(BOUND_MECHANISM)) refuse();
    })
    // pg checks the server's signature in this message, and fails the login if it is wrong.
    .prependListener(
      'authenticationSASLFinal',
      () => (isProven = client.saslSession?.mechanism === BOUND_MECHANISM),
    )
    .prependOnceListener('readyForQuery', () => isProven || refuse());
}
