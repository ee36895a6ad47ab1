// Graphile Worker with the batching that its performance page advises. Its local queue is as large as the concurrency, so a
// process sends one fetch instead of one for each idle slot.
import { peer } from '../../compare/peers.mjs';
import { FAILURE } from '../workload.mjs';

const { Logger, makeWorkerUtils, run } = peer('graphile-worker');

const COUNTS = `
  select 0 as kept,
    count(*) filter (where attempts > 0 and locked_at is null)::int as failed,
    count(*) filter (where attempts = 0 and run_at > now())::int as delayed,
    count(*) filter (where attempts = 0 and run_at <= now() or locked_at is not null)::int as unfinished
  from graphile_worker.jobs`;

const logger = new Logger(() => (level, message) => {
  if (level === 'error' && !message.includes(FAILURE)) console.error(message);
});

export async function open({ url: connectionString }) {
  const utils = await makeWorkerUtils({ connectionString, logger });
  await utils.migrate();
  let runner = null;
  return {
    push: (payload) => utils.addJob('invoice', payload, { maxAttempts: 1 }),
    pushMany(payloads, { delaySeconds }) {
      const runAt = new Date(Date.now() + delaySeconds * 1_000);
      return utils.addJobs(
        payloads.map((payload) => ({ identifier: 'invoice', payload, runAt, maxAttempts: 1 })),
      );
    },
    async work(concurrentJobs, onJob) {
      const batching = {
        localQueue: { size: concurrentJobs },
        completeJobBatchDelay: 0,
        failJobBatchDelay: 0,
      };
      runner = await run({
        logger,
        noHandleSignals: true,
        taskList: { invoice: async (payload) => onJob(payload) },
        preset: { worker: { connectionString, concurrentJobs, ...batching } },
      });
    },
    counts: async () => (await utils.withPgClient((client) => client.query(COUNTS))).rows[0],
    async close() {
      await runner?.stop();
      await utils.release();
    },
  };
}
