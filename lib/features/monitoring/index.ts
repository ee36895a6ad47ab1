export * from './activity.js';
export * from './breakdown.js';
export { mayRun } from './fleet-classes.js';
export * from './metrics.js';
export * from './monitoring.js';
export * from './worker-record.js';
