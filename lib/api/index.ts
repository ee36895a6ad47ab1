export * from './erase/index.js';
export * from './findings/index.js';
export * from './inspect/index.js';
export * from './queue.js';
export * from './queue-admin.js';
export * from './queue-consumer.js';
export * from './queue-schedules.js';
export type { RerunOptions } from './rerun/index.js';
export * from './stored-jobs.js';
