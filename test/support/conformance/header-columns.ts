import type { JobHeader } from '../../../lib/contract/index.js';

/** The columns of a stored header. All are integers except the last two, which are a real and a string. */
export const headerColumns: readonly (readonly [column: string, field: keyof JobHeader])[] = [
  ['rank', 'rank'],
  ['v', 'v'],
  ['serial', 'serial'],
  ['attempts', 'attempts'],
  ['deferrals', 'deferrals'],
  ['grace_rounds', 'graceRounds'],
  ['priority', 'priority'],
  ['lease_seconds', 'leaseSeconds'],
  ['unique_key', 'uniqueKey'],
];
