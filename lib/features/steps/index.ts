export { eraseSteps } from './erasure.js';
export { describeFailedParent, RetriedChildren, stillFailed } from './failed-parents.js';
export * from './fixed-arguments.js';
export { type Run, runGroupOf, STEPS_PREFIX } from './run-record.js';
export * from './step-runs.js';
export * from './steps-admin.js';
export * from './steps.js';
export { STOPPED_PREFIX } from './stopped-record.js';
export { describeWait, stepStatusOf } from './timeline.js';
