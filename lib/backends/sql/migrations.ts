import { SchemaOutdatedException } from '../../contract/index.js';
import { MIGRATIONS } from './migrations.generated.js';
import { MIGRATE_HINT } from './server-errors.js';
import { DEFAULT_TABLE_PREFIX, type TableNames, withTableNames } from './tables.js';

/** A database that there are migrations for; `mysql` serves MariaDB too. */
export type SqlDialectName = keyof typeof MIGRATIONS;

/** One step of the schema, as it is shipped in the folder migrations/ of the package. */
export interface SqlMigration {
  readonly version: number;
  readonly name: string;
  readonly statements: readonly string[];
}

/** The version that this code needs. */
export const SCHEMA_VERSION = Math.max(...MIGRATIONS.sqlite.map(({ version }) => version));

/**
 * The migrations of the queue's tables as plain SQL, oldest first, for applications that bring their own tool.
 *
 * @publicApi
 */
export function kinetisQueueSql(
  dialect: SqlDialectName,
  tablePrefix: string = DEFAULT_TABLE_PREFIX,
): readonly SqlMigration[] {
  return migrationsOn(dialect, { prefix: tablePrefix, schema: null });
}

/** The migrations for tables that may be in a schema of their own. */
export function migrationsOn(dialect: SqlDialectName, tables: TableNames): readonly SqlMigration[] {
  return MIGRATIONS[dialect].map(({ version, name, statements }) => ({
    version,
    name: withTableNames(name, { ...tables, schema: null }),
    statements: statements.map((statement) => withTableNames(statement, tables)),
  }));
}

interface MigrationLike {
  addSql(sql: string): void;
}

/** The class `Migration` of @mikro-orm/migrations, 6 or 7. */
export type MigrationBase = abstract new (...values: never[]) => MigrationLike;

/**
 * An entry of MikroORM's `migrationsList`.
 *
 * @publicApi
 */
export interface QueueMigration<Base extends MigrationBase> {
  readonly name: string;
  readonly class: new (...values: ConstructorParameters<Base>) => InstanceType<Base>;
}

/**
 * The migrations of the queue's tables for MikroORM's own migrator, beside those of the application:
 * `migrationsList: [...own, ...kinetisQueueMigrations('sqlite', Migration)]`, with `Migration` from
 * @mikro-orm/migrations. They change nothing where the tables are there already.
 *
 * MikroORM takes tables without an entity for removed ones: name them in `schemaGenerator.skipTables`.
 *
 * @publicApi
 */
export function kinetisQueueMigrations<Base extends MigrationBase>(
  dialect: SqlDialectName,
  base: Base,
  tablePrefix: string = DEFAULT_TABLE_PREFIX,
): QueueMigration<Base>[] {
  const suffix = tablePrefix === DEFAULT_TABLE_PREFIX ? '' : `_${tablePrefix}`;
  return kinetisQueueSql(dialect, tablePrefix).map(({ name, statements }) => ({
    name: `${name}${suffix}`,
    class: migrationClass(base, statements),
  }));
}

function migrationClass<Base extends MigrationBase>(
  base: Base,
  statements: readonly string[],
): QueueMigration<Base>['class'] {
  const Concrete = base as MigrationBase as new (...values: unknown[]) => MigrationLike;
  class KinetisQueueMigration extends Concrete {
    up(): void {
      for (const statement of statements) this.addSql(`${statement};`);
    }
  }
  // It extends `base`, which the type of a class made at run time cannot say.
  return KinetisQueueMigration as never;
}

/** A newer schema serves this code too; an older one does not. */
export function assertSchema(version: number): void {
  if (version >= SCHEMA_VERSION) return;
  throw new SchemaOutdatedException(
    `The tables of the queue: expected version ${SCHEMA_VERSION} or later, came ${version}. ${MIGRATE_HINT}`,
  );
}
