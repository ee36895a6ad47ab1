import { Injectable, Logger, type OnApplicationShutdown } from '@nestjs/common';
import { Pool } from 'pg';

@Injectable()
export class Customers implements OnApplicationShutdown {
  private readonly pool = new Pool({ connectionString: process.env.DATABASE_URL }).on('error', (error) =>
    Logger.warn(error.message),
  );

  /** Takes the names by email address, because one upsert cannot change a row twice. */
  async save(importId: string, owner: string, names: Map<string, string>, summary: object): Promise<void> {
    await this.pool.query(
      `with saved as (
         insert into customers (owner, email, name) select $1, * from unnest($2::text[], $3::text[])
         on conflict (owner, email) do update set name = excluded.name
       )
       insert into imports (id, summary) values ($4, $5) on conflict (id) do update set summary = excluded.summary`,
      [owner, [...names.keys()], [...names.values()], importId, summary],
    );
  }

  async summaryOf(importId: string): Promise<object | undefined> {
    return (await this.pool.query('select summary from imports where id = $1', [importId])).rows[0]?.summary;
  }

  onApplicationShutdown(): Promise<void> {
    return this.pool.end();
  }
}
