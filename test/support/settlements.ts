import type { Receipt, Settlement } from '../../lib/contract/index.js';

/** One settlement of each kind, for a receipt. */
export const SETTLEMENTS: { readonly [Name in Settlement['operation']]: (receipt: Receipt) => Settlement } = {
  ack: (receipt) => ({ operation: 'ack', receipt, followUps: [] }),
  release: (receipt) => ({ operation: 'release', receipt, changes: { attempts: 7 }, delaySeconds: 0 }),
  defer: (receipt) => ({ operation: 'defer', receipt, changes: { deferrals: 7 }, delaySeconds: 60 }),
  fail: (receipt) => ({
    operation: 'fail',
    receipt,
    failure: { cause: 'fatal', error: 'Error', message: 'no', stack: null },
  }),
  extend: (receipt) => ({ operation: 'extend', receipt, seconds: 60 }),
};
