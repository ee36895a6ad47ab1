export * from './metrics.js';
export * from './monitoring.js';
export * from './worker-record.js';
