export * from './batch.js';
export type { BatchNode, BatchNodeState } from './batch-nodes.js';
export * from './batch-options.js';
export * from './batch-producer.js';
export * from './batch-record.js';
export { BATCH_PREFIX } from './batch-records.js';
export * from './batch-runs.js';
export * from './batches.js';
export * from './find-node.js';
