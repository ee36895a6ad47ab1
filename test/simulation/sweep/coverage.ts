// Watches the library's public classes and its timers, to find those that the sweep's table has left out.
import { ClearableQueue, Queue, QueueAdmin, QueueConsumer, QueueSchedules } from '../../../lib/api/index.js';
import { FailedJobs, JobBrowser } from '../../../lib/api/stored-jobs.js';
import { QueueSchedulers } from '../../../lib/bullmq/classes/queue-schedulers.js';
import * as bullmq from '../../../lib/bullmq.js';
import { Batch, BatchList } from '../../../lib/features/batches/batch.js';
import { StepsAdmin } from '../../../lib/features/steps/steps-admin.js';
import { JobHistory } from '../../../lib/features/tracking/job-history.js';
import { TrackedJob } from '../../../lib/features/tracking/tracked-job.js';
import { JobDelivery } from '../../../lib/jobs/index.js';
import { Timers } from '../../../lib/state/timers.js';
import { clock } from '../clock.js';
import type { Ledger, Request } from '../ledger.js';
import { words } from '../plan.js';

/** The repeatable jobs of BullMQ 5 are schedulers with a computed id. */
const REPEATABLE = 'addRepeatable removeRepeatable removeRepeatableByKey';

/** Each class, with the methods that need no story. Unless a comment gives a reason, they only read. */
const CLASSES = {
  Queue: [Queue, 'job find size counts queues'],
  QueueAdmin: [
    QueueAdmin,
    // No rule reads the metrics that `clearMetrics()` deletes.
    'queues explain search searchAll findings diagnose workers metrics events demand limits group clearMetrics',
  ],
  ClearableQueue: [ClearableQueue, ''],
  FailedJobs: [FailedJobs, 'list find summary stillFailed'],
  JobBrowser: [JobBrowser, 'list find'],
  JobHistory: [JobHistory, 'list counts'],
  TrackedJob: [TrackedJob, 'status details watch steps'],
  JobDelivery: [
    JobDelivery,
    // Only SQL has `complete()`, no rule reads `extend()`, and `pauseGroup()` has the requests of `pauseQueue()`.
    'results complete extend pauseGroup',
  ],
  Batch: [Batch, 'status wait watch failed results'],
  BatchList: [BatchList, 'list nodes counts'],
  StepsAdmin: [StepsAdmin, 'waiting count owing'],
  QueueSchedules: [QueueSchedules, 'get list'],
  // The fault runs cover a manual consumer.
  QueueConsumer: [QueueConsumer, 'pop reserve ack release defer fail extend'],
  'bullmq.Queue': [
    bullmq.Queue,
    [
      'close getDebounceJobId',
      REPEATABLE,
      // No rule reads progress, logs, pauses or limits of these classes.
      'updateJobProgress addJobLog pause resume rateLimit removeRateLimitKey',
      'setGlobalConcurrency removeGlobalConcurrency setGlobalRateLimit removeGlobalRateLimit',
      // These delete one record, and move no job.
      'removeDeduplicationKey removeDebounceKey',
      // These are not supported, and only throw.
      'getQueueEvents trimEvents removeDeprecatedPriorityKey removeOrphanedJobs getDependencies',
    ].join(' '),
  ],
  'bullmq.QueueSchedulers': [
    QueueSchedulers,
    ['getJobScheduler getJobSchedulers getJobSchedulersCount getRepeatableJobs', REPEATABLE].join(' '),
  ],
  'bullmq.Job': [
    bullmq.Job,
    [
      'toKey toJSON asJSON getState isCompleted isFailed isDelayed isActive isWaiting isWaitingChildren',
      'getFailedChildrenValues readDependencies waitUntilFinished',
      // As for the queue.
      'updateProgress storeProgress log clearLogs removeDeduplicationKey',
      // These send no request. They tell the worker how to end the attempt.
      'setActivity discard moveToDelayed moveToWait',
      // These are not supported, and only throw.
      'update changePriority extendLock moveToCompleted moveToFailed',
      'moveToWaitingChildren removeChildDependency removeUnprocessedChildren',
    ].join(' '),
  ],
  // `addBulk()` takes several trees through the requests of `add()`.
  'bullmq.FlowProducer': [bullmq.FlowProducer, 'getFlow releaseStore addBulk'],
};

/** Only version 0.5.0 writes it. It has the handler of `kinetis:key-intent:`. */
const OLD_TIMER = 'kinetis:key-placed:';

const operations = new Set<string>();
const called = new Set<string>();
const timers = new Set<string>();
const hitTimers = new Set<string>();

for (const [title, [{ prototype }, exempt]] of Object.entries(CLASSES))
  for (const [name, { value: method }] of Object.entries(Object.getOwnPropertyDescriptors(prototype))) {
    if (typeof method !== 'function' || name === 'constructor' || words(exempt).includes(name)) continue;
    operations.add(`${title}.${name}()`);
    prototype[name] = function (...args) {
      clock.process.calls.add(`${title}.${name}()`);
      return method.apply(this, args);
    };
  }

const timerOf = (name: string) => name.match(/^kinetis:[^:]+:/)?.[0] ?? 'schedules';
const { on, fire } = Timers.prototype;

Timers.prototype.on = function (prefix, ...rest) {
  timers.add(timerOf(prefix));
  on.call(this, prefix, ...rest);
};

/** A request does not show that it comes from a timer, so its process keeps a list of those that it is handling. */
Timers.prototype.fire = function (name, ...rest) {
  const [{ firings }, firing] = [clock.process, { timer: timerOf(name) }];
  firings.push(firing);
  return fire.call(this, name, ...rest).finally(() => firings.splice(firings.indexOf(firing), 1));
};

/** Notes the calls whose requests a story offers to the faults. */
export function noteCalls(requests: Request[]) {
  for (const { process } of requests) for (const call of process.calls) called.add(call);
}

export function noteHits({ requests, hits }: Ledger) {
  for (const { number, firing } of requests) if (firing && number in hits) hitTimers.add(firing.timer);
}

export const missedOperations = () => [...operations.difference(called)];
export const missedTimers = () => [...timers.difference(hitTimers)].filter((name) => name !== OLD_TIMER);
