export * from './ack-commit.js';
export * from './commits.js';
export * from './pending-push.js';
export * from './record-poll.js';
export * from './records.js';
export * from './state-client.js';
export * from './timer-pace.js';
export * from './timers.js';
