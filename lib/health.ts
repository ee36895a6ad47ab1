export type { BacklogCheckOptions, ConnectionCheckOptions } from './health/check-options.js';
export * from './health/queue-health.indicator.js';
