import { createHash } from 'node:crypto';
import { Handle, Job } from '@kinetis/nestjs-queue';
import { Ledger } from './ledger.js';

const SHARDS = 4;

// #region group
@Job({ group: (job: ExportData) => job.tenant })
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
// #endregion

/** Maps a tenant to a stable, valid queue name from exports-0 to exports-3. */
// #region shards
export function queueOf(tenant: string): string {
  return `exports-${createHash('sha256').update(tenant).digest().readUInt32BE() % SHARDS}`;
}
// #endregion
