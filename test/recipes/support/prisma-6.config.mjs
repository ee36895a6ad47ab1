import { randomUUID } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { PrismaPg } from '@prisma/adapter-pg';
import { Pool, types } from 'pg';

process.loadEnvFile();

// Prisma 6 requires a URL in the schema, and Prisma 7 forbids it.
const schema = resolve('prisma/schema-6.prisma');
const original = readFileSync('prisma/schema.prisma', 'utf8');
writeFileSync(schema, original.replace('datasource db {', '$&\n  url = env("DATABASE_URL")'));

/** The engine reads catalog columns of the type "char", which Prisma's adapter rejects. */
class CatalogPool extends Pool {
  async query(...args) {
    const result = await super.query(...args);
    for (const field of result.fields) {
      if (field.dataTypeID === types.builtins.CHAR) field.dataTypeID = types.builtins.TEXT;
    }
    return result;
  }
}

class Adapter extends PrismaPg {
  constructor(connectionString = process.env.DATABASE_URL) {
    super(new CatalogPool({ connectionString, allowExitOnIdle: true }), { disposeExternalPool: true });
  }

  /** The original drops the shadow database while it is still connected to it. */
  async connectToShadowDb() {
    const name = `kinetis_test_shadow_${randomUUID().slice(0, 8)}`;
    const main = await new Adapter().connect();
    await main.executeScript(`create database ${name}`);
    const shadow = await new Adapter(new URL(name, process.env.DATABASE_URL).href).connect();
    const disconnect = shadow.dispose.bind(shadow);
    shadow.dispose = async () => {
      await disconnect();
      await main.executeScript(`drop database ${name}`);
      await main.dispose();
    };
    return shadow;
  }
}

export default { experimental: { adapter: true }, engine: 'js', schema, adapter: async () => new Adapter() };
