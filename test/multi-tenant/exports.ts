import { Injectable } from '@nestjs/common';
import { createHash } from 'node:crypto';
import { Handle, Job, Queue } from '@kinetis/nestjs-queue';
import { Ledger } from './ledger.js';

const SHARDS = 4;
/** With this many jobs waiting, new jobs get a lower priority. */
const MANY = 100;

@Job()
export class ExportData {
  constructor(
    readonly tenant: string,
    readonly table: string,
  ) {}

  @Handle()
  handle(ledger: Ledger): void {
    ledger.write(`${this.tenant} exported ${this.table}`);
  }
}

/** Maps a tenant to a stable, valid queue name from exports-0 to exports-3. */
// #region shards
export function queueOf(tenant: string): string {
  return `exports-${createHash('sha256').update(tenant).digest().readUInt32BE() % SHARDS}`;
}
// #endregion

@Injectable()
export class Exports {
  constructor(private readonly queue: Queue) {}

  async request(tenant: string, tables: readonly string[]): Promise<void> {
    const queue = queueOf(tenant);
    const isBusy = tables.length >= MANY || (await this.queue.size(queue)) >= MANY;
    const jobs = tables.map((table) => ({
      job: new ExportData(tenant, table),
      queue,
      priority: isBusy ? -10 : 0,
    }));
    await this.queue.pushMany(jobs);
  }
}
