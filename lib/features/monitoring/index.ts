export * from './activity.js';
export * from './breakdown.js';
export * from './metrics.js';
export * from './monitoring.js';
export * from './worker-record.js';
