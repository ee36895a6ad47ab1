export * from './activity.js';
export * from './breakdown.js';
export { mayRun } from './fleet-classes.js';
export * from './metrics.js';
export * from './monitoring.js';
export { NOT_LEFT } from './watched-queues.js';
export * from './worker-record.js';
