export type {
  BacklogCheckOptions,
  ConnectionCheckOptions,
  OutboxCheckOptions,
} from './health/check-options.js';
export * from './health/queue-health.indicator.js';
