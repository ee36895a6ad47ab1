export * from './outbox.js';
export * from './outbox-row.js';
export * from './relay.js';
export * from './relay-outbox.js';
