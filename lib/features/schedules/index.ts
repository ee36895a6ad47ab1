export { DeclaredSchedule } from './declared-schedule.js';
export * from './queue-schedules.js';
export type {
  MissedPolicy,
  OverlapPolicy,
  ScheduleDeclaration,
  ScheduleOptions,
} from './schedule-options.js';
export * from './scheduler.js';
export { timingWarnings } from './spelling.js';
