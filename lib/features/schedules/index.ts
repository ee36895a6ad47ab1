export * from './ahead.js';
export * from './declared-schedule.js';
export * from './due-schedules.js';
export * from './firing.js';
export * from './schedule-options.js';
export * from './schedule-record.js';
export * from './schedule-runs.js';
export * from './scheduler.js';
export { timingWarnings } from './spelling.js';
