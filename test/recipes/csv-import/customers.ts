import { Injectable, Logger, type OnApplicationShutdown } from '@nestjs/common';
import { Pool } from 'pg';

@Injectable()
export class Customers implements OnApplicationShutdown {
  private readonly pool = new Pool({ connectionString: process.env.DATABASE_URL }).on('error', (error) =>
    Logger.warn(error.message),
  );

  /** Takes the names by email address, because one upsert cannot change a row twice. */
  async upsert(owner: string, names: Map<string, string>): Promise<void> {
    await this.pool.query(
      `insert into customers (owner, email, name) select $1, * from unnest($2::text[], $3::text[])
       on conflict (owner, email) do update set name = excluded.name`,
      [owner, [...names.keys()], [...names.values()]],
    );
  }

  onApplicationShutdown(): Promise<void> {
    return this.pool.end();
  }
}
