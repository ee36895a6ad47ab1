// The conformance suite for custom backends. docs/backends/writing-a-backend.md shows how to run it.
export { type ConformancePlan, type InapplicableCase, planConformance } from './testing/conformance/index.js';
export type { ConformanceCase, Needs } from './testing/conformance/conformance-case.js';
export { type MalformedKind, malformedKinds } from './testing/conformance/fixtures.js';
export {
  type ConformanceHarness,
  type Facility,
  type OpenedStore,
  type OpenOptions,
  type RawItem,
  testBackendContext,
} from './testing/conformance/harness.js';

// For applications under test.
export {
  recordQueues,
  type RecordQueuesOptions,
  type TestingBuilder,
} from './testing/recorded/record-queues.js';
export { type ChainedJob, type PushedJobs, RecordedQueues } from './testing/recorded/recorded-queues.js';
export type { AnyJob, JobArguments, PushExpectation, PushMatch } from './testing/recorded/push-match.js';
export type { RecordedPush } from './testing/recorded/push-record.js';
export { runJob, type RunJobOptions } from './testing/running/run-job.js';
export { drain, type DrainOptions } from './testing/running/drain.js';
export { advanceTime, type AdvanceTimeOptions, fireSchedules } from './testing/running/advance-time.js';
export type { ApplicationUnderTest, JobOutcome } from './testing/running/observed-worker.js';
