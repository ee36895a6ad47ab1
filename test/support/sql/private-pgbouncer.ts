import { chmodSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { privateServer, started } from '../processes/private-server.js';
import { asUser } from '../processes/server-process.js';
import { freePort } from '../network/free-port.mjs';
import { driverNamed, type ServerAddress } from './servers.js';
import { temporaryFolder } from './sqlite-queue.js';

export interface PrivatePgbouncer {
  readonly address: ServerAddress;
  remove(): Promise<void>;
}

/** Starts a PgBouncer in front of the tests' PostgreSQL. It reaches every database there, and asks for no password. */
export async function startPgbouncer(
  mode: 'transaction' | 'session' = 'transaction',
  { poolSize = 20 } = {},
): Promise<PrivatePgbouncer> {
  const { host, port: serverPort, user, password } = driverNamed('postgresql').address;
  const folder = temporaryFolder();
  chmodSync(folder.path, 0o755);
  const file = join(folder.path, 'pgbouncer.ini');
  const port = await freePort();
  const secret = password === undefined ? '' : ` password='${password.replaceAll("'", "''")}'`;
  const lines = [
    '[databases]',
    `* = host=${host} port=${serverPort} user=${user}${secret}`,
    '[pgbouncer]',
    'listen_addr = 127.0.0.1',
    `listen_port = ${port}`,
    'unix_socket_dir =',
    'auth_type = any',
    `pool_mode = ${mode}`,
    `default_pool_size = ${poolSize}`,
    // Consecutive transactions of a client get different server connections.
    'server_round_robin = 1',
  ];
  writeFileSync(file, lines.join('\n'));
  const server = await started(
    privateServer({
      name: 'PgBouncer',
      port,
      command: asUser('postgres', ['pgbouncer', file]),
      ready: /process up/,
      removeFiles: () => folder.remove(),
    }),
  );
  return { address: { host: '127.0.0.1', port, user }, remove: () => server.remove() };
}
