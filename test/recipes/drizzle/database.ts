import { Injectable, Logger, type OnApplicationShutdown } from '@nestjs/common';
import { drizzle } from 'drizzle-orm/node-postgres';
import { Pool } from 'pg';
import * as schema from './schema.js';

@Injectable()
export class Database implements OnApplicationShutdown {
  private readonly pool = new Pool({ connectionString: process.env.DATABASE_URL });
  readonly db = drizzle({ client: this.pool, schema });

  constructor() {
    // Without these listeners, a lost connection would crash the process.
    const warn = (error: Error) => Logger.warn(error.message, Database.name);
    this.pool.on('error', warn);
    this.pool.on('connect', (client) => client.on('error', warn));
  }

  async onApplicationShutdown(): Promise<void> {
    await this.pool.end();
  }
}
