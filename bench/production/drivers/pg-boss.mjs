// pg-boss fetches batches as large as the concurrency, and settles each job by itself. It is either woken by NOTIFY, or polls
// at its shortest interval. Its retention and maintenance have their defaults.
import { esmPeer } from '../../compare/peers.mjs';

const { PgBoss } = await esmPeer('pg-boss');

const COUNTS = `
  select count(*) filter (where state = 'completed')::int as kept,
    count(*) filter (where state = 'failed')::int as failed,
    count(*) filter (where state < 'completed' and start_after > now())::int as delayed,
    count(*) filter (where state < 'completed' and start_after <= now())::int as unfinished
  from pgboss.job where name = 'bench'`;

function resultOf({ id, data }, onJob) {
  try {
    onJob(data);
    return { id, status: 'completed' };
  } catch (error) {
    return { id, status: 'failed', output: error };
  }
}

export async function open({ url }, { notify }) {
  const boss = new PgBoss({ connectionString: url, useListenNotify: notify });
  boss.on('error', console.error);
  await boss.start();
  await boss.createQueue('bench', { retryLimit: 0 });
  // The other set-up of pg-boss may have created the queue.
  await boss.updateQueue('bench', { notify });
  return {
    push: (payload) => boss.send('bench', payload),
    pushMany(payloads, { delaySeconds }) {
      const startAfter = new Date(Date.now() + delaySeconds * 1_000).toISOString();
      return boss.insert(
        'bench',
        payloads.map((data) => ({ data, startAfter })),
      );
    },
    async work(batchSize, onJob) {
      const options = {
        batchSize,
        burstWhenBatchFull: true,
        pollingIntervalSeconds: 0.5,
        perJobResults: true,
      };
      await boss.work('bench', options, async (jobs) => jobs.map((job) => resultOf(job, onJob)));
    },
    counts: async () => (await boss.getDb().executeSql(COUNTS)).rows[0],
    close: () => boss.stop(),
  };
}
