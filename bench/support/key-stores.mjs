// For each server: creates an empty prefix or database with the given name. `close()` deletes it.
import { migrateSqlQueue } from '../../dist/lib/sql.js';

export const KEY_STORES = {
  async redis(prefix) {
    const { Redis } = await import('ioredis');
    const url = process.env.KINETIS_TEST_REDIS_URL ?? 'redis://127.0.0.1:6379';
    const admin = new Redis(url);
    return {
      backend: { name: 'redis', options: { url, prefix } },
      analyze() {},
      async close() {
        for await (const keys of admin.scanStream({ match: `${prefix}:*`, count: 1_000 })) {
          if (keys.length > 0) await admin.unlink(keys);
        }
        await admin.quit();
      },
    };
  },

  postgres: (database) =>
    openDatabase({
      driver: 'postgresql',
      url: process.env.KINETIS_TEST_POSTGRES_URL ?? 'postgresql://postgres@127.0.0.1:5432/postgres',
      database,
      administrative: 'postgres',
      analyze: 'vacuum analyze',
      drop: `drop database ${database} with (force)`,
    }),

  mariadb: (database) =>
    openDatabase({
      driver: 'mariadb',
      url: process.env.KINETIS_TEST_MARIADB_URL ?? 'mysql://root@127.0.0.1:3306/mysql',
      database,
      administrative: 'mysql',
      analyze: 'analyze table kinetis_queue_jobs',
      drop: `drop database ${database}`,
    }),
};

async function openDatabase({ driver, url, database, administrative, analyze, drop }) {
  const { MikroORM } = await import(`@mikro-orm/${driver}`);
  async function execute(dbName, text) {
    const orm = await MikroORM.init({
      clientUrl: url,
      dbName,
      entities: [],
      discovery: { warnWhenNoEntities: false },
    });
    await orm.em
      .getConnection()
      .execute(text)
      .finally(() => orm.close(true));
  }
  await execute(administrative, `create database ${database}`);
  const connection = { driver, url, database };
  const close = () => execute(administrative, drop);
  await migrateSqlQueue(connection).catch(async (error) => {
    await close();
    throw error;
  });
  // The server analyzes a table by itself, some time after it was filled.
  return {
    backend: { name: 'sql', options: { connection } },
    analyze: () => execute(database, analyze),
    close,
  };
}
