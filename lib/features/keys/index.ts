export * from './found-job.js';
export { KEY_PREFIXES } from './key-record.js';
export * from './keys.js';
