// pg-boss is woken by NOTIFY. It fetches batches as large as the concurrency, and does not pause while they are full.
import { setTimeout as pause } from 'node:timers/promises';
import { esmPeer } from '../../peers.mjs';

const { PgBoss } = await esmPeer('pg-boss');

export async function open({ url }, { chunk }) {
  const boss = new PgBoss({ connectionString: url, max: 20, useListenNotify: true });
  boss.on('error', console.error);
  await boss.start();
  await boss.createQueue('bench', { notify: true });
  return {
    push: (payload) => boss.send('bench', payload),
    pushMany: (payloads) =>
      boss.insert(
        'bench',
        payloads.map((data) => ({ data })),
      ),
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
