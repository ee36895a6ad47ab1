// Creates a database for each measurement, on KINETIS_TEST_MARIADB_URL or the local MariaDB server.
import { createConnection } from 'mysql2/promise';
import { createTables } from './tables.mjs';

const url = process.env.KINETIS_TEST_MARIADB_URL ?? 'mariadb://root@127.0.0.1:3306';

let measurements = 0;

export async function openTestbed() {
  const { hostname: host, port, username: user, password } = new URL(url);
  const server = { host, port: Number(port || 3306), user, password };
  const admin = await createConnection(server);
  const query = async (text) => (await admin.query(text))[0];
  const [{ version, flush }] = await query(
    'select version() version, @@innodb_flush_log_at_trx_commit flush',
  );
  let database = null;
  const drop = async () => {
    if (database !== null) await admin.query(`drop database ${database}`);
  };
  return {
    settings: `MariaDB ${version.split('-')[0]} (innodb_flush_log_at_trx_commit=${flush})`,
    address: { protocol: 'mysql', host, port: server.port },
    async fresh({ kind, checkout }) {
      await drop();
      measurements += 1;
      database = `kinetis_test_bench_${process.pid}_${measurements}`;
      await admin.query(`create database ${database}`);
      await admin.query(`use ${database}`);
      const connection = { driver: 'mariadb', url, database };
      if (kind === 'ours' || kind === 'all') await createTables(connection, checkout);
      return { server: { ...server, database }, ours: { name: 'sql', options: { connection } } };
    },
    // The server would do this by itself, some time after the table was filled.
    maintain: () => admin.query('analyze table kinetis_queue_jobs'),
    query,
    async close() {
      await drop();
      await admin.end();
    },
  };
}
