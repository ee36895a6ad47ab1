export { sql } from './backends/sql/sql.js';
export type {
  SqlConnectionOptions,
  SqliteConnectionOptions,
  SqlOptions,
  SqlServerConnectionOptions,
} from './backends/sql/sql.options.js';
export type { SqlPoolLike } from './backends/sql/executor/connectors.js';
export type { EntityManagerLike, MikroOrmLike } from './backends/sql/executor/mikro-orm.js';
export { kinetisQueueMigrations, kinetisQueueSql } from './backends/sql/migrations.js';
export type {
  MigrationBase,
  QueueMigration,
  SqlDialectName,
  SqlMigration,
  SqlMigrationOptions,
} from './backends/sql/migrations.js';
export { migrateSqlQueue } from './backends/sql/migrate.js';
export type { MigrateSqlQueueOptions } from './backends/sql/migrate.js';
export type { PasswordFunction } from './internal/password.js';
