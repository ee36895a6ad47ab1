// What every application uses.
export { Arg, Handle, Job, JobDelivery, OnJobFailed, Sensitive } from './jobs/index.js';
export { provideJobs } from './module/provide-jobs.js';
export { KinetisQueueModule } from './module/kinetis-queue.module.js';
export { getQueueToken, InjectQueue } from './module/queue-token.js';
export { runWorker } from './module/worker/run-worker.js';
export { ClearableQueue, Queue, QueueAdmin, QueueConsumer } from './queue/index.js';
export { memory } from './backends/memory/memory.js';
export { sync } from './backends/sync/sync.js';

// Less common features.
export {
  JobDeferred,
  JobFailedPermanently,
  JobMalformed,
  JobReleased,
  JobSettlementLost,
  JobSettlementUnknown,
  JobStarted,
  JobSucceeded,
  OnJobEvent,
} from './events/index.js';
export * from './contract/exceptions.js';

// Types of options and results.
export type {
  ArgCodec,
  ArgDeclaration,
  Backoff,
  ExponentialBackoff,
  JobClass,
  JobInstance,
  JobMiddleware,
  JobOptions,
  OnJobFailedOptions,
  StandardSchema,
} from './jobs/index.js';
export type {
  BrowsedJob,
  BrowseOptions,
  CaptureMetadata,
  DelayOption,
  FailedJob,
  FailedJobs,
  FailedJobsFilter,
  FailedJobsListOptions,
  JobBrowser,
  JobEntry,
  JobView,
  PushEntry,
  PushManyOptions,
  PushOptions,
  PushResult,
  ReserveAnswer,
} from './queue/index.js';
export type { MemoryClock } from './backends/memory/memory-backend.js';
export type { MemoryOptions } from './backends/memory/memory.js';
export type { AnyJobEvent, JobEvent, JobEventClass } from './events/index.js';
export type {
  InAppWorkerOptions,
  QueueConnections,
  QueueConnectionsFactory,
  QueueModuleAsyncOptions,
  QueueModuleOptions,
} from './module/queue-module-options.js';
export type { QueueFacade, QueueToken } from './module/queue-token.js';
export type { RunWorkerOptions } from './module/worker/run-worker.js';
export type { WorkerExitCode } from './worker/index.js';

// For custom backends and telemetry.
export {
  DEFERRED_RANK,
  ENVELOPE_VERSION,
  failedJobsRetention,
  MAX_FAILED_SCAN,
  newHeader,
  QueuedJob,
} from './contract/index.js';
export type {
  AckSettlement,
  BackendContext,
  BackendFactory,
  BrowsePage,
  BrowseQuery,
  BrowsingBackend,
  Capabilities,
  ChainStep,
  ClearingBackend,
  ConsumeOptions,
  ConsumingBackend,
  Consumption,
  DiagnosingBackend,
  DeliveryOutcome,
  ExtendSettlement,
  FailedJobsBackend,
  FailedJobsOption,
  FailedJobsPage,
  FailedJobsQuery,
  FailedJobsRetention,
  FailedJobsSupport,
  Failure,
  FailureCause,
  FailSettlement,
  Finding,
  FindingLevel,
  HeaderChanges,
  JobBody,
  JobHeader,
  JobSpan,
  JobState,
  ListingBackend,
  MigratingBackend,
  NewJob,
  ObservedConnection,
  PausingBackend,
  PrioritySupport,
  PushDescription,
  PushSpan,
  QueueBackend,
  QueueCounts,
  QueuedJobFields,
  QueueTelemetry,
  RawHeader,
  Receipt,
  ReservedItem,
  RetryAllResult,
  RetryOutcome,
  ReturnSettlement,
  SchemaState,
  SettleOperation,
  SettleOutcome,
  Settlement,
  StopObserving,
  StoredFailedJob,
  StoredJob,
  StoreOptions,
  StoreOutcome,
  WaitOptions,
  WireValue,
} from './contract/index.js';
