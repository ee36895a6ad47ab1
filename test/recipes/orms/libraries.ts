import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { ClsPluginTransactional, Propagation, TransactionHost } from '@nestjs-cls/transactional';
import { TransactionalAdapterTypeOrm } from '@nestjs-cls/transactional-adapter-typeorm';
import { PrismaMariaDb } from '@prisma/adapter-mariadb';
import { PrismaPg } from '@prisma/adapter-pg';
import Sqlite from 'better-sqlite3';
import { sql as drizzleSql } from 'drizzle-orm';
import { drizzle as drizzleMysql } from 'drizzle-orm/mysql2';
import { drizzle as drizzlePg } from 'drizzle-orm/node-postgres';
import { drizzle as drizzlePostgresJs } from 'drizzle-orm/postgres-js';
import knex from 'knex';
import { CamelCasePlugin, Kysely, MysqlDialect, PostgresDialect, sql, SqliteDialect } from 'kysely';
import mysqlCallbacks from 'mysql2';
import mysql from 'mysql2/promise';
import { ClsModule } from 'nestjs-cls';
import { createRequire } from 'node:module';
import { type Client as PgClient, Pool } from 'pg';
import postgres from 'postgres';
import { Sequelize } from 'sequelize';
import { AbstractLogger, DataSource, EntitySchema } from 'typeorm';
import { DataSource as OldDataSource } from 'typeorm-0.3';
import type { Database, Kind } from './databases.js';

type Log = (...details: unknown[]) => void;

/** A database library, used as an application would use it. `Tx` is what a push gets as `transaction`. */
export interface Client<Tx = unknown> {
  transaction<T>(work: (tx: Tx) => Promise<T>): Promise<T>;
  /** The library's nested transaction. Without it, the tests write the savepoint themselves. */
  nested?(tx: Tx, work: (tx: Tx) => Promise<unknown>): Promise<unknown>;
  execute(tx: Tx, statement: string): PromiseLike<unknown>;
  /** The library's objects that are not in a transaction. */
  readonly outside: readonly unknown[];
  close(): Promise<unknown>;
}

export interface Library {
  readonly name: string;
  readonly kinds: readonly Kind[];
  open(database: Database, log: Log): Client | Promise<Client>;
}

/** Infers `Tx` from `transaction`. */
const client = <Tx>(members: Client<Tx>): Client => members;

async function between<T>(execute: (statement: string) => unknown, work: () => Promise<T>): Promise<T> {
  await execute('begin');
  try {
    const result = await work();
    await execute('commit');
    return result;
  } catch (error) {
    await execute('rollback');
    throw error;
  }
}

export function typeOrmOptions({ kind, url, file }: Database) {
  return kind === 'sqlite'
    ? ({ type: 'better-sqlite3', database: file } as const)
    : ({ type: kind === 'postgresql' ? 'postgres' : 'mysql', url } as const);
}

function openTypeOrm(
  Source: typeof DataSource,
  database: Database,
  log: Log,
  entities: EntitySchema[] = [],
): Promise<DataSource> {
  class Logger extends AbstractLogger {
    protected writeLog = log;
  }
  return new Source({ ...typeOrmOptions(database), entities, logger: new Logger('all') }).initialize();
}

function typeOrm(version: string, Source: typeof DataSource): Library[] {
  const kinds = ['postgresql', 'mysql', 'sqlite'] as const;
  return [
    {
      name: `TypeORM ${version} EntityManager`,
      kinds,
      async open(database, log) {
        const source = await openTypeOrm(Source, database, log);
        return client<DataSource['manager']>({
          transaction: (work) => source.transaction(work),
          nested: (manager, work) => manager.transaction(work),
          execute: (manager, statement) => manager.query(statement),
          outside: [source, source.manager],
          close: () => source.destroy(),
        });
      },
    },
    {
      name: `TypeORM ${version} QueryRunner`,
      kinds,
      async open(database, log) {
        const source = await openTypeOrm(Source, database, log);
        const runner = source.createQueryRunner();
        const steps: Record<string, () => Promise<void>> = {
          begin: () => runner.startTransaction(),
          commit: () => runner.commitTransaction(),
          rollback: () => runner.rollbackTransaction(),
        };
        const transaction = <T>(work: (tx: unknown) => Promise<T>): Promise<T> =>
          between(
            (step) => steps[step](),
            () => work(runner),
          );
        return {
          transaction,
          nested: (_, work) => transaction(work),
          execute: (_, statement) => runner.query(statement),
          outside: [runner, runner.manager],
          close: () => runner.release().then(() => source.destroy()),
        };
      },
    },
  ];
}

const typeOrmRepository: Library = {
  name: 'a TypeORM Repository',
  kinds: ['postgresql'],
  async open(database, log) {
    const Order = new EntitySchema({ name: 'orders', columns: { n: { type: Number, primary: true } } });
    const source = await openTypeOrm(DataSource, database, log, [Order]);
    return client<ReturnType<typeof source.getRepository>>({
      transaction: (work) => source.transaction((manager) => work(manager.getRepository(Order))),
      execute: (repository, statement) => repository.query(statement),
      outside: [source.getRepository(Order)],
      close: () => source.destroy(),
    });
  },
};

const prisma: Library = {
  name: 'Prisma',
  kinds: ['postgresql', 'mysql'],
  open({ kind, url, server }) {
    const { PrismaClient } = createRequire(import.meta.url)(`../node_modules/.prisma/${kind}`);
    const adapter = kind === 'mysql' ? new PrismaMariaDb(server) : new PrismaPg({ connectionString: url });
    const db = new PrismaClient({ adapter }).$extends({});
    return client<typeof db>({
      transaction: (work) => db.$transaction(work, { timeout: 30_000 }),
      nested: (tx, work) => tx.$transaction(work),
      execute: (tx, statement) => tx.$executeRawUnsafe(statement),
      outside: [db],
      close: () => db.$disconnect(),
    });
  },
};

function drizzle(driver: string, kind: Kind, connect: typeof drizzlePg): Library {
  return {
    name: `Drizzle on ${driver}`,
    kinds: [kind],
    open({ url }, log) {
      const db = connect(url, { logger: { logQuery: log } });
      return client<Pick<typeof db, 'transaction' | 'execute'>>({
        transaction: (work) => db.transaction(work),
        nested: (tx, work) => tx.transaction(work),
        execute: (tx, statement) => tx.execute(drizzleSql.raw(statement)),
        outside: [db, db.$client],
        close: async () => db.$client.end(),
      });
    },
  };
}

export function openKysely({ kind, url, file }: Database, log: Log = () => {}): Kysely<unknown> {
  const dialect = {
    postgresql: () => new PostgresDialect({ pool: new Pool({ connectionString: url }) }),
    mysql: () => new MysqlDialect({ pool: mysqlCallbacks.createPool(url) }),
    sqlite: () => new SqliteDialect({ database: new Sqlite(file) }),
  }[kind]();
  return new Kysely({ dialect, log, plugins: [new CamelCasePlugin()] });
}

const kysely: Library = {
  name: 'Kysely',
  kinds: ['postgresql', 'mysql', 'sqlite'],
  open(database, log) {
    const db = openKysely(database, log);
    return client<typeof db>({
      transaction: (work) => db.transaction().execute(work),
      execute: (trx, statement) => sql.raw(statement).execute(trx),
      outside: [db],
      close: () => db.destroy(),
    });
  },
};

export function openKnex({ kind, url, file }: Database): knex.Knex {
  return kind === 'sqlite'
    ? knex({ client: 'better-sqlite3', connection: { filename: file }, useNullAsDefault: true })
    : knex({ client: kind === 'mysql' ? 'mysql2' : 'pg', connection: url });
}

const knexLibrary: Library = {
  name: 'Knex',
  kinds: ['postgresql', 'mysql', 'sqlite'],
  open(database, log) {
    const db = openKnex(database).on('query', log);
    return client<knex.Knex>({
      transaction: (work) => db.transaction(work),
      nested: (trx, work) => trx.transaction(work),
      execute: (trx, statement) => trx.raw(statement),
      outside: [db],
      close: () => db.destroy(),
    });
  },
};

function sequelize(name: string, kinds: Kind[], scheme?: string): Library {
  return {
    name,
    kinds,
    open({ url }, logging) {
      const db = new Sequelize(scheme === undefined ? url : url.replace(/^\w+/, scheme), { logging });
      return client<Awaited<ReturnType<typeof db.transaction>>>({
        transaction: (work) => db.transaction(work),
        nested: (transaction, work) => db.transaction({ transaction }, work),
        execute: (transaction, statement) => db.query(statement, { transaction }),
        outside: [db],
        close: () => db.close(),
      });
    },
  };
}

/** One connection of a driver. `wrap` returns what a push gets. */
function plain(name: string, kinds: Kind[], wrap: (connection: never) => unknown): Library {
  return {
    name,
    kinds,
    async open({ kind, url, file }) {
      if (kind === 'sqlite') {
        const db = new Sqlite(file);
        return manual(wrap(db), [], (statement) => db.exec(statement), db.close.bind(db));
      }
      const pool = kind === 'mysql' ? mysql.createPool(url) : new Pool({ connectionString: url });
      const connection = await (pool instanceof Pool ? pool.connect() : pool.getConnection());
      const close = (): Promise<void> => {
        connection.release();
        return pool.end();
      };
      return manual(wrap(connection), [pool], (statement) => connection.query(statement), close);
    },
  };
}

function manual(
  tx: unknown,
  pools: unknown[],
  execute: (sql: string) => unknown,
  close: () => unknown,
): Client {
  return {
    transaction: (work) => between(execute, () => work(tx)),
    execute: async (_, statement) => execute(statement),
    outside: [tx, ...pools],
    close: async () => close(),
  };
}

const postgresJs: Library = {
  name: 'postgres.js',
  kinds: ['postgresql'],
  open({ url }) {
    const db = postgres(url);
    return client<postgres.TransactionSql>({
      transaction: (work) => db.begin(work),
      nested: (tx, work) => tx.savepoint(work),
      execute: (tx, statement) => tx.unsafe(statement),
      outside: [db],
      close: () => db.end(),
    });
  },
};

const nestjsCls: Library = {
  name: '@nestjs-cls/transactional',
  kinds: ['postgresql'],
  async open(database, log) {
    const source = await openTypeOrm(DataSource, database, log);
    @Module({ providers: [{ provide: DataSource, useValue: source }], exports: [DataSource] })
    class DatabaseModule {}
    const adapter = new TransactionalAdapterTypeOrm({ dataSourceToken: DataSource });
    const plugins = [new ClsPluginTransactional({ imports: [DatabaseModule], adapter })];
    @Module({ imports: [ClsModule.forRoot({ plugins })] })
    class AppModule {}
    const app = await NestFactory.createApplicationContext(AppModule, { logger: false, abortOnError: false });
    const host = app.get<TransactionHost<typeof adapter>>(TransactionHost);
    return {
      transaction: (work) => host.withTransaction(() => work(host)),
      nested: (_, work) => host.withTransaction(Propagation.Nested, () => work(host)),
      execute: (_, statement) => host.tx.query(statement),
      outside: [host, host.tx],
      close: () => app.close().then(() => source.destroy()),
    };
  },
};

export const LIBRARIES: readonly Library[] = [
  ...typeOrm('0.3', OldDataSource),
  ...typeOrm('1', DataSource),
  typeOrmRepository,
  prisma,
  drizzle('node-postgres', 'postgresql', drizzlePg),
  drizzle('postgres.js', 'postgresql', drizzlePostgresJs),
  drizzle('mysql2', 'mysql', drizzleMysql),
  kysely,
  knexLibrary,
  sequelize('Sequelize', ['postgresql', 'mysql']),
  sequelize('Sequelize on the mariadb driver', ['mysql'], 'mariadb'),
  nestjsCls,
  postgresJs,
  plain('a connection of the driver', ['postgresql', 'mysql', 'sqlite'], (connection) => connection),
  plain('{ query }', ['postgresql', 'mysql'], (connection: PgClient) => ({
    query: (text: string, values: unknown[]) => connection.query(text, values),
  })),
  plain('{ query }', ['sqlite'], (db: Sqlite.Database) => ({
    query(text: string, values: unknown[]) {
      const statement = db.prepare(text);
      return statement.reader ? statement.all(values) : void statement.run(values);
    },
  })),
];
