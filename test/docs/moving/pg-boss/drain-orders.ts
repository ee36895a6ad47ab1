import type { Queue } from '@kinetis/nestjs-queue';
import { ImportOrders } from './import-orders.job.js';

/** The fields that the script reads from a pg-boss job that was fetched with its metadata. */
export interface OldJob {
  readonly id: string;
  readonly data: { readonly file: string; readonly shop: string };
  readonly priority: number;
  readonly startAfter: Date;
  readonly retryLimit: number;
  readonly retryCount: number;
}

/** The methods of a started `PgBoss` that the script calls. */
export interface OldBoss {
  fetch(
    name: string,
    options: { batchSize: number; includeMetadata: true; ignoreStartAfter: true },
  ): Promise<readonly OldJob[]>;
  complete(name: string, id: string): Promise<unknown>;
}

/** Moves the waiting and delayed jobs of a pg-boss queue, and returns their number. */
export async function drainOrders(boss: OldBoss, queue: Queue): Promise<number> {
  // #region move
  const options = { batchSize: 100, includeMetadata: true, ignoreStartAfter: true } as const;
  let moved = 0;
  for (;;) {
    const jobs = await boss.fetch('import-orders', options);
    if (jobs.length === 0) return moved;
    for (const old of jobs) {
      await queue.push(new ImportOrders(old.data.file, old.data.shop), {
        delaySeconds: Math.max(0, (old.startAfter.getTime() - Date.now()) / 1_000),
        priority: Math.max(-100, Math.min(100, old.priority)),
        maxAttempts: Math.max(1, 1 + old.retryLimit - old.retryCount),
        uniqueKey: `pg-boss-${old.id}`, // pg-boss may deliver a job twice
        metadata: { pgBossId: old.id },
      });
      await boss.complete('import-orders', old.id);
      moved += 1;
    }
  }
  // #endregion
}
