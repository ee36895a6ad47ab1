export * from './descriptions.js';
export * from './limits.js';
export * from './queue-permits.js';
export * from './stored-limits.js';
