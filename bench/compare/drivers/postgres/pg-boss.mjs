// pg-boss is woken by NOTIFY. It fetches batches as large as the concurrency, and does not pause while they are full.
import { randomUUID } from 'node:crypto';
import { setTimeout as pause } from 'node:timers/promises';
import { hasKey } from '../../payload.mjs';
import { esmPeer } from '../../peers.mjs';

const { PgBoss } = await esmPeer('pg-boss');

const KEPT = `select count(*)::int as kept from pgboss.job where name = 'bench' and state = 'completed'`;

export async function open({ url }, { chunk, keyEvery }) {
  const boss = new PgBoss({ connectionString: url, max: 20, useListenNotify: true });
  boss.on('error', console.error);
  await boss.start();
  await boss.createQueue('bench', { notify: true });
  // The policy `exclusive` would treat all jobs without a key as duplicates. A key with a time slot also uses a unique index.
  const keyOf = (payload) =>
    hasKey(payload, keyEvery) ? { singletonKey: randomUUID(), singletonSeconds: 3_600 } : undefined;
  return {
    push: (payload) => boss.send('bench', payload, keyOf(payload)),
    pushMany: (payloads) =>
      boss.insert(
        'bench',
        payloads.map((data) => ({ data, ...keyOf(data) })),
      ),
    countKept: async () => (await boss.getDb().executeSql(KEPT)).rows[0].kept,
    async work(concurrency, onJob) {
      const options = {
        batchSize: concurrency,
        burstWhenBatchFull: true,
        pollingIntervalSeconds: 0.5,
        ...(chunk && { batchSize: chunk.size, localConcurrency: concurrency }),
      };
      const worker = await boss.work('bench', options, async (jobs) => {
        await Promise.all(jobs.map(({ data }) => onJob(data)));
        if (chunk) await pause(chunk.callMs);
        // A batch of one never counts as full, so the worker would pause after each job.
        if (options.batchSize === 1) boss.notifyWorker(worker);
      });
    },
    close: () => boss.stop({ graceful: false }),
  };
}
