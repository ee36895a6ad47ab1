export * from './converter.js';
export * from './inbox.js';
