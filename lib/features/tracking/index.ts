export * from './blocked-slots.js';
export {
  type Cancellation,
  cancellingCommitOf,
  cancelStatus,
  cancelTogether,
  cancelTracked,
  cancelUnlessRunning,
  hasOtherRecords,
  noteCancellation,
  type NotedCancellation,
  removeCancelled,
  removeReserved,
  repairCancellations,
} from './cancellation.js';
export * from './class-filter.js';
export * from './clearing.js';
export { type Claim, isStaleDelivery, KNOWN_STATUS } from './claim.js';
export * from './confirm-claims.js';
export { TRACE_KEYS } from './copy-facts.js';
export { DefaultCount, type HistoryLists } from './default-count.js';
export { deleteFailedJob, type DeletionOptions } from './failed-deletion.js';
export * from './job-details.js';
export * from './job-events.js';
export * from './job-history.js';
export type * from './job-output.js';
export * from './job-record.js';
export * from './job-records.js';
export { hasDelayedMessage, type JobStart, type JobStartHistory, lastStartOf } from './job-starts.js';
// The transitions to `cancelled` are left out on purpose. See cancellation.ts.
export {
  failedAgain,
  isActive,
  isErased,
  isUndoing,
  neverStored,
  rejected,
  remembered,
  replaced,
  restored,
  resumed,
  stageOfStatus,
  stepsExpired,
  succeededUnaware,
  undone,
  undoneWithoutWorker,
  withTimeline,
} from './job-status.js';
export * from './message-kind.js';
export type * from './neighbours.js';
export * from './outages.js';
export { outcomeScans } from './outcome-scans.js';
export { isIdleSince, looksPurged, repairPurges } from './purges.js';
export { isDeleted, repairRemovals } from './removals.js';
export * from './reschedule.js';
export * from './tracked-admin.js';
export * from './tracked-job.js';
export { claimOf } from './tracked-runs.js';
export * from './tracker.js';
export * from './wait-for-worker.js';
export { HistoryTrimmer } from './history-trimmer.js';
