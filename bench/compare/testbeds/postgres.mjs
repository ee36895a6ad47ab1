// Starts a private PostgreSQL server with default settings and autovacuum, or uses KINETIS_BENCH_POSTGRES_URL as it is.
// Each measurement gets a new database.
import { execFileSync } from 'node:child_process';
import { chmodSync, readdirSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { Client } from 'pg';
import { startServer } from '../child-server.mjs';
import { createTables } from './tables.mjs';

const INSTALLED = '/usr/lib/postgresql';
const TEST_SERVER = process.env.KINETIS_TEST_POSTGRES_URL ?? 'postgresql://postgres@127.0.0.1:5432/postgres';

let measurements = 0;

/** PostgreSQL refuses to run as root. */
const asPostgres = (command) =>
  process.getuid() === 0
    ? ['setpriv', '--reuid=postgres', '--regid=postgres', '--init-groups', ...command]
    : command;

async function ownServer(detached, parameters) {
  const [version] = readdirSync(INSTALLED)
    .map(Number)
    .toSorted((a, b) => b - a);
  const program = (name) => join(INSTALLED, String(version), 'bin', name);
  const folder = await mkdtemp(join(tmpdir(), 'kinetis-queue-bench-'));
  chmodSync(folder, 0o777);
  const data = join(folder, 'data');
  const [file, ...args] = asPostgres([
    program('initdb'),
    '-U',
    'postgres',
    '-A',
    'trust',
    '-E',
    'UTF8',
    '-D',
    data,
  ]);
  execFileSync(file, args, { stdio: 'ignore', cwd: folder });
  const [command, ...given] = asPostgres([program('postgres'), '-D', data, '-k', folder, '-h', '127.0.0.1']);
  const flags = Object.entries(parameters).map(([name, value]) => `--${name}=${value}`);
  const { port, pid, end } = await startServer(command, (own) => [...given, ...flags, '-p', String(own)], {
    signal: 'SIGINT',
    detached,
  });
  return {
    url: `postgresql://postgres@127.0.0.1:${port}/postgres`,
    pid,
    async end() {
      await end();
      await rm(folder, { recursive: true, force: true });
    },
  };
}

async function connected(connectionString) {
  for (let attempt = 1; ; attempt += 1) {
    const client = new Client({ connectionString });
    try {
      await client.connect();
      return client;
    } catch (error) {
      // 57P03: the server is still starting.
      if (error.code !== '57P03' || attempt === 50) throw error;
      await pause(100);
    }
  }
}

const SETTINGS = `select current_setting('server_version') as version, current_setting('fsync') as fsync`;
const TABLES = `select coalesce(sum(pg_total_relation_size(relid)), 0) as bytes from pg_stat_user_tables`;
const SESSIONS = `select from pg_stat_activity where datname = $1 and backend_type = 'client backend'`;

export async function openTestbed({ usesTestServer, detached, parameters = {} } = {}) {
  const given = usesTestServer ? TEST_SERVER : process.env.KINETIS_BENCH_POSTGRES_URL;
  const { url, pid, end } =
    given === undefined ? await ownServer(detached, parameters) : { url: given, end: async () => {} };
  const admin = await connected(url).catch(async (error) => {
    await end();
    throw error;
  });
  const [{ version, fsync }] = (await admin.query(SETTINGS)).rows;
  const { hostname, port } = new URL(url);
  let database = null;
  let belongsToPeer = false;
  const drop = async () => {
    if (database === null) return;
    // Graphile Worker closes its connections after it has stopped, and crashes if the server ends them first.
    const until = performance.now() + (belongsToPeer ? 3_000 : 0);
    while (performance.now() < until && (await admin.query(SESSIONS, [database])).rowCount > 0)
      await pause(10);
    await admin.query(`drop database ${database} with (force)`);
  };
  const databaseUrl = () => Object.assign(new URL(url), { pathname: `/${database}` }).href;
  const query = async (text) => {
    const client = await connected(databaseUrl());
    return (await client.query(text).finally(() => client.end())).rows;
  };
  return {
    settings: `PostgreSQL ${version.split(' ')[0]} (fsync ${fsync})`,
    address: { protocol: 'postgres', host: hostname, port: Number(port || 5432) },
    pid,
    admin,
    async fresh({ kind, checkout }) {
      await drop();
      belongsToPeer = kind !== 'ours';
      measurements += 1;
      database = `kinetis_test_bench_${process.pid}_${measurements}`;
      await admin.query(`create database ${database}`);
      const connection = { driver: 'postgresql', url: databaseUrl(), database };
      if (kind === 'ours' || kind === 'all') await createTables(connection, checkout);
      return { url: databaseUrl(), ours: { name: 'sql', options: { connection } } };
    },
    // Otherwise the query plan of a library's reserve would depend on whether autovacuum has run yet.
    filled: () => query('analyze'),
    // The server would do this by itself, some time after a table was filled.
    maintain: () => query('vacuum analyze'),
    compact: () => query('vacuum full'),
    /** The size of all tables with their indexes. */
    storedBytes: async () => Number((await query(TABLES))[0].bytes),
    query,
    async close() {
      await drop();
      await admin.end();
      await end();
    },
  };
}
