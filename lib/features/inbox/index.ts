export * from './converter.js';
export * from './counts.js';
export * from './inbox.js';
