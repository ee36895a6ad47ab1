// Graphile Worker with the batched completions that its performance page advises, with or without its local queue.
import { setTimeout as pause } from 'node:timers/promises';
import { peer } from '../../peers.mjs';

const { Logger, makeWorkerUtils, run } = peer('graphile-worker');

export async function open({ url }, { localQueue = -1 }) {
  const logger = new Logger(() => (level, message) => {
    if (level === 'error') console.error(message);
  });
  const utils = await makeWorkerUtils({ connectionString: url, logger, maxPoolSize: 20 });
  await utils.migrate();
  let runner = null;
  let started = 0;

  /** Version 0.18 fails to stop, and leaks its connections, while its local queue holds jobs. */
  async function emptyLocalQueue() {
    await utils.withPgClient((client) => client.query('truncate graphile_worker._private_jobs'));
    let before;
    do {
      before = started;
      await pause(50);
    } while (started > before);
  }

  return {
    push: (payload) => utils.addJob('invoice', payload),
    pushMany: (payloads) => utils.addJobs(payloads.map((payload) => ({ identifier: 'invoice', payload }))),
    async work(concurrency, onJob) {
      runner = await run({
        logger,
        noHandleSignals: true,
        taskList: {
          async invoice(payload) {
            started += 1;
            await onJob(payload);
          },
        },
        preset: {
          worker: {
            connectionString: url,
            concurrentJobs: concurrency,
            // Never below its default of 10, so that fetches and completions do not wait for each other.
            maxPoolSize: Math.min(Math.max(concurrency + 2, 10), 25),
            localQueue: { size: localQueue },
            completeJobBatchDelay: 0,
            failJobBatchDelay: 0,
          },
        },
      });
    },
    async close() {
      if (runner !== null && localQueue > 0) await emptyLocalQueue();
      await runner?.stop();
      await utils.release();
    },
  };
}
