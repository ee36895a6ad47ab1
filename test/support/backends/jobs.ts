import { randomBytes } from 'node:crypto';
import {
  encodeBody,
  newHeader,
  type NewJob,
  type Receipt,
  type ReservedItem,
  type Settlement,
} from '../../../lib/contract/index.js';

interface JobShape {
  readonly queue?: string;
  readonly delaySeconds?: number;
  readonly priority?: number;
  readonly leaseSeconds?: number | null;
  readonly uniqueKey?: string | null;
  readonly args?: { readonly [name: string]: string };
}

/** A job as a push makes it. */
export function newJob(shape: JobShape = {}): NewJob {
  const { queue = 'mail', delaySeconds = 0, priority = 0, leaseSeconds = null, uniqueKey = null } = shape;
  const id = randomBytes(16).toString('hex');
  const body = encodeBody({
    id,
    pushedAt: new Date().toISOString(),
    class: 'test.job',
    args: shape.args ?? {},
    maxAttempts: null,
    metadata: {},
    chain: [],
  });
  return { id, queue, delaySeconds, body, header: newHeader({ leaseSeconds, priority, uniqueKey }) };
}

/** The job id in an item's body. */
export function idOf({ body }: Pick<ReservedItem, 'body'>): string {
  return (JSON.parse(String(body)) as { readonly id: string }).id;
}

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
