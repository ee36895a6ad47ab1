export * from './declared-schedule.js';
export * from './firing.js';
export * from './schedule-options.js';
export * from './schedule-record.js';
export * from './scheduler.js';
export { timingWarnings } from './spelling.js';
