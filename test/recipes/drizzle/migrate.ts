import { existsSync } from 'node:fs';
import { drizzle } from 'drizzle-orm/node-postgres';
import { migrate } from 'drizzle-orm/node-postgres/migrator';

if (existsSync('.env')) process.loadEnvFile();

const db = drizzle(process.env.DATABASE_URL!);
void migrate(db, { migrationsFolder: 'drizzle' }).finally(() => db.$client.end());
