import { Inject, Injectable } from '@nestjs/common';
import { Queue } from '@kinetis/nestjs-queue';
import { ImportOrders } from './import-orders.job.js';

type Query = (sql: string, values?: unknown[]) => Promise<{ rows: unknown[] }>;

export interface PgPool {
  query: Query;
  connect(): Promise<{ query: Query; release(): void }>;
  end(): Promise<void>;
}

@Injectable()
export class Uploads {
  constructor(
    private readonly queue: Queue,
    @Inject('POOL') private readonly pool: PgPool,
  ) {}

  /** Commits the row and the job together. Stores neither and returns false if the shop already has an import. */
  async store(file: string, shop: string): Promise<boolean> {
    const client = await this.pool.connect();
    try {
      await client.query('begin');
      const options = { transaction: client, uniqueKey: `import-${shop}` };
      const id = await this.queue.push(new ImportOrders(file, shop), options);
      if (id !== null) await client.query('insert into uploads (file) values ($1)', [file]);
      await client.query('commit');
      return id !== null;
    } catch (error) {
      await client.query('rollback');
      throw error;
    } finally {
      client.release();
    }
  }
}
