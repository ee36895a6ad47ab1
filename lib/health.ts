export type {
  BacklogCheckOptions,
  ConnectionCheckOptions,
  LiveWorkersCheckOptions,
  OutboxCheckOptions,
} from './health/check-options.js';
export * from './health/queue-health.indicator.js';
