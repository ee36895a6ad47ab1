export * from './record-poll.js';
export * from './state-client.js';
export * from './timers.js';
