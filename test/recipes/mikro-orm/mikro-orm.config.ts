import { existsSync } from 'node:fs';
import { Migrator } from '@mikro-orm/migrations';
import { defineConfig } from '@mikro-orm/postgresql';
import { Invoice, Order } from './database/entities.js';

if (existsSync('.env')) process.loadEnvFile();

export default defineConfig({
  clientUrl: process.env.DATABASE_URL,
  entities: [Order, Invoice],
  extensions: [Migrator],
  migrations: { path: 'dist/database/migrations', pathTs: 'src/database/migrations', snapshot: false },
  // Without this, a schema diff drops the queue's tables.
  schemaGenerator: { skipTables: [/^kinetis_queue_/] },
});
