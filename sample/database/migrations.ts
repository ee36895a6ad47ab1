import { kinetisQueueMigrations } from '@kinetis/nestjs-queue/sql';
import { Migration } from '@mikro-orm/migrations';
import { ImportIdColumn } from './import-id.migration.js';
import { RegistrationsTable } from './registrations-table.migration.js';

/** The application's migrations and, beside them, those of the queue's tables. */
export const migrations = [
  { name: '0001_registrations', class: RegistrationsTable },
  { name: '0002_import_id', class: ImportIdColumn },
  ...kinetisQueueMigrations('sqlite', Migration),
];
