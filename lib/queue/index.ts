export * from './chains.js';
export * from './failure-of.js';
export * from './feature.js';
export * from './outbox/outbox.js';
export * from './outbox/outbox-row.js';
export * from './outbox/relay.js';
export * from './prepare-push.js';
export * from './push-options.js';
export * from './pusher.js';
export * from './queue.js';
export * from './queue-admin.js';
export * from './queue-connection.js';
export * from './queue-consumer.js';
export * from './receiver.js';
export * from './settler.js';
export * from './shared-limits/queue-permits.js';
export * from './shared-limits/stored-limits.js';
export * from './stored-jobs.js';
export * from './telemetry.js';
export * from './transfer.js';
export * from './state-client.js';
export * from './timers.js';
export type { HistoryListOptions, JobHistory } from './tracking/job-history.js';
export type { FinishedJobState, JobStatus, TrackedJobState } from './tracking/job-record.js';
export * from './tracking/tracked-job.js';
export * from './tracking/tracked-runs.js';
export * from './batches/batch.js';
export type {
  BatchEntry,
  BatchOptions,
  ChainEntry,
  FlowDependencies,
  FlowEntry,
  FlowOptions,
} from './batches/batch-options.js';
export { BATCH_STATES, type BatchReason, type BatchState, type BatchStatus } from './batches/batch-record.js';
export * from './batches/batch-runs.js';
