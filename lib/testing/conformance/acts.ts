import type { QueuedJob, ReservedItem, Settlement } from '../../contract/index.js';
import type { Session } from './session.js';

export type Act = (session: Session, job: QueuedJob) => Promise<void>;

/** What can happen to a delivery. */
export const acts = {
  ack: (session, job) => session.settler.ack(job),
  fail: (session, job) => session.fail(job),
  release: (session, job) => session.settler.release(job),
  defer: (session, job) => session.settler.defer(job),
  requeue: (session, job) => session.settler.requeue(job),
  extend: (session, job) => session.settler.extend(job, { seconds: session.leaseSeconds }),
  expire: (session) => session.expireLease(),
} satisfies Record<string, Act>;

export function ackOf({ receipt }: ReservedItem): Settlement {
  return { operation: 'ack', receipt, followUps: [] };
}
