import type { Feature } from '../../queue/index.js';
import type { Chunks } from '../chunks/chunks.js';
import { crashLimit } from '../crashes/crash-limit.js';
import type { RunAlone } from '../crashes/run-alone.js';
import { skipCompleted } from '../delivery/completion.js';
import type { Delivery } from '../delivery/delivery.js';
import type { Redeliveries } from '../delivery/redeliveries.js';
import type { Slots } from '../fetch/slots.js';
import type { WorkerContext, WorkerDependencies, WorkerFeature } from '../options.js';
import { encryptedJobs } from './encrypted-jobs.js';
import { failedJobHook } from './failed-job-hook.js';
import { pausedQueues } from './paused-queues.js';
import { runTimers } from './run-timers.js';
import { starvedQueues } from './starved-queues.js';
import { showQueues } from './watched-queues.js';

interface Parts {
  readonly alone: RunAlone;
  readonly chunks: Chunks;
  readonly slots: Slots;
  readonly redeliveries: Redeliveries;
  unstarted(): readonly Delivery[];
}

/** The features of one worker, in the order in which their hooks are called. */
export function workerFeatures(
  { connection, listeners, features = [] }: WorkerDependencies,
  worker: WorkerContext,
  { alone, chunks, slots, redeliveries, unstarted }: Parts,
): readonly Feature[] {
  const { backend } = connection;
  const { options, log } = worker;
  return [
    redeliveries,
    ...connection.features.map((feature: WorkerFeature) => feature.inWorker?.(worker) ?? feature),
    ...features,
    skipCompleted(log),
    encryptedJobs(connection),
    crashLimit(options.crashAllowance, backend.capabilities, log),
    alone,
    chunks,
    failedJobHook(connection, listeners, log),
    runTimers(connection, log),
    showQueues(connection, worker),
    pausedQueues(connection, options.queues, log),
    starvedQueues(connection, worker, slots, (queue) => unstarted().some(({ job }) => job.queue === queue)),
  ];
}
