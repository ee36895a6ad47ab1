export { erase, type EraseResult } from './erasure.js';
export type { RemainingJob, RemainingReason } from './remaining.js';
