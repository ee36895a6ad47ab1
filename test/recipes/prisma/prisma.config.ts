import { existsSync } from 'node:fs';
import { defineConfig } from 'prisma/config';

if (existsSync('.env')) process.loadEnvFile();

export default defineConfig({
  schema: 'prisma/schema.prisma',
  // Prisma's env() would throw in a build that has no database.
  datasource: { url: process.env.DATABASE_URL },
});
