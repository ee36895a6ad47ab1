export * from './found-job.js';
export { KEY_PREFIXES, RESERVED_MS } from './key-record.js';
export * from './keys.js';
export type { KeyRule } from './ownership.js';
