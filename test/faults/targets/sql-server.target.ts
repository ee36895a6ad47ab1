import { migrateSqlQueue, sql, type SqlOptions } from '../../../lib/sql.js';
import { newPrivateMariadb } from '../../support/sql/private-mariadb.js';
import { newPrivatePostgres } from '../../support/sql/private-postgres.js';
import { type PrivateServer, started } from '../../support/processes/private-server.js';
import { sqlRequests } from '../../support/sql/requests.js';
import { driverNamed, type ServerAddress, type ServerDriver } from '../../support/sql/servers.js';
import type { OpenTargetOptions, Role, TargetKind } from '../target.js';
import { FENCED_LEASES } from './delivery-rules.js';
import { faultEnvironment } from './fault-environment.js';
import type { Protocol } from './fault-wire.js';
import { serverFaults } from './server-faults.js';
import { storedTarget } from './stored-target.js';
import { newTestName } from './test-name.js';
import { onlyAddress, openRoutes } from './routes.js';

const PROTOCOL: Protocol = { requests: sqlRequests, confirmsSettlements: true };
/** A short timeout, so that a run takes seconds. */
const COMMAND_TIMEOUT_MS = 1_500;
/** How long a worker that is frozen inside a transaction keeps its row locks. The run has to wait this long. */
const FROZEN_TIMEOUT_MS = 10_000;

interface SqlServer {
  readonly name: 'postgres' | 'mariadb';
  readonly driver: ServerDriver;
  /** The database that a new server already has. */
  readonly first: string;
  newServer(): Promise<PrivateServer>;
  drop(database: string): string;
}

const postgres: SqlServer = {
  name: 'postgres',
  driver: driverNamed('postgresql'),
  first: 'postgres',
  newServer: newPrivatePostgres,
  drop: (database) => `drop database ${database} with (force)`,
};

const mariadb: SqlServer = {
  name: 'mariadb',
  driver: driverNamed('mariadb'),
  first: 'mysql',
  newServer: newPrivateMariadb,
  drop: (database) => `drop database ${database}`,
};

export const postgresTarget = targetOf(postgres);
export const mariadbTarget = targetOf(mariadb);

function targetOf(server: SqlServer): TargetKind {
  const kind = { name: server.name, rules: FENCED_LEASES };
  return { ...kind, open: (options) => open(server, kind, options) };
}

/** Creates a database for the run, on a private server if the scenario needs one. */
async function open(
  { driver, first, newServer, drop }: SqlServer,
  kind: Pick<TargetKind, 'name' | 'rules'>,
  { needs, leaseSeconds }: OpenTargetOptions,
) {
  const server = needs.server ? await started(await newServer()) : null;
  const address: ServerAddress =
    server === null ? driver.address : { host: '127.0.0.1', port: server.port, user: driver.address.user };
  const database = newTestName();
  const administer = (statement: string): Promise<void> => execute(driver, address, first, statement);
  await administer(`create database ${database}`);
  const optionsAt = ({ host, port }: Pick<ServerAddress, 'host' | 'port'>): SqlOptions => ({
    connection: { driver: driver.name, ...address, host, port, database },
    leaseSeconds,
    commandTimeoutMs: needs.server || needs.proxy ? COMMAND_TIMEOUT_MS : FROZEN_TIMEOUT_MS,
  });
  const direct = optionsAt(address);
  if (direct.connection !== undefined) await migrateSqlQueue(direct.connection);
  const routes = await openRoutes([address], PROTOCOL, needs.proxy);
  return storedTarget({
    kind,
    leaseSeconds,
    environment: (role: Role) =>
      faultEnvironment({ driver: 'sql', options: optionsAt(onlyAddress(routes.addresses[role])) }),
    direct: sql(direct),
    server: server === null ? null : serverFaults(server),
    proxies: routes.proxies,
    async remove() {
      await routes.close();
      if (server === null) await administer(drop(database));
      else await server.remove();
    },
  });
}

async function execute(
  driver: ServerDriver,
  { host, port, user }: ServerAddress,
  dbName: string,
  statement: string,
): Promise<void> {
  const orm = await driver.open({ dbName, host, port, user });
  try {
    await orm.em.getConnection().execute(statement);
  } finally {
    await orm.close(true);
  }
}
