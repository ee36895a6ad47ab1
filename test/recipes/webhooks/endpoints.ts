import { randomBytes } from 'node:crypto';
import { Injectable, Logger, type OnApplicationShutdown } from '@nestjs/common';
import { Pool } from 'pg';

export interface Endpoint {
  url: string;
  secret: string;
  /** When the endpoint last accepted a webhook, or was enabled. */
  healthyAt: Date;
  disabledReason: string | null;
}

@Injectable()
export class Endpoints implements OnApplicationShutdown {
  private readonly pool = new Pool({ connectionString: process.env.DATABASE_URL }).on('error', (error) =>
    Logger.warn(error.message),
  );

  async create(url: string): Promise<{ id: string; secret: string }> {
    const sql = 'insert into endpoints (url, secret) values ($1, $2) returning id, secret';
    return (await this.pool.query(sql, [url, randomBytes(32).toString('hex')])).rows[0];
  }

  async find(id: string): Promise<Endpoint | undefined> {
    const sql =
      'select url, secret, healthy_at as "healthyAt", disabled_reason as "disabledReason" from endpoints where id = $1';
    return (await this.pool.query(sql, [id])).rows[0];
  }

  async markHealthy(id: string): Promise<void> {
    await this.pool.query('update endpoints set healthy_at = now(), disabled_reason = null where id = $1', [
      id,
    ]);
  }

  async markDisabled(id: string, reason: string): Promise<void> {
    await this.pool.query('update endpoints set disabled_reason = $2 where id = $1', [id, reason]);
  }

  onApplicationShutdown(): Promise<void> {
    return this.pool.end();
  }
}
