export * from './found-job.js';
export { KEY_PREFIXES } from './intent-record.js';
export { RESERVED_MS } from './key-record.js';
export * from './keys.js';
export type { KeyRule, Reader } from './ownership.js';
