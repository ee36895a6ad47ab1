// A missing key says nothing about a job, so it must write no failure to the journal, cancel no child and start no undo. Like any
// other job, one with steps is postponed, may fail after its grace, and a retry continues it. But a job that has undos or children
// cannot fail without those effects, and neither can a child, whose parent would fail too. Such a job waits until its deadline.
import { awaitsKey, type HeldDelivery, type Verdict } from '../../queue/index.js';
import type { Session, SessionParts } from './session.js';

/** Returns the final verdict if a missing key has caused `given`. Once the deadline has passed, the job fails in the usual way. */
export function waitForKey(
  { steps, worker }: SessionParts,
  delivery: HeldDelivery,
  given: Verdict,
  session?: Session,
): Verdict | undefined {
  if (given.action === 'succeed' || !awaitsKey(delivery, given.error)) return undefined;
  const { job } = delivery;
  const { freeDeferral } = steps.tracker.connection.backend.capabilities;
  const deadlineAt = ownDeadlineOf(session) ?? job.body.parent?.deadlineAt;
  if (deadlineAt === undefined) return given;
  if ((session?.now ?? Date.now()) >= deadlineAt) return given.action === 'fail' ? undefined : given;
  if (given.action !== 'postpone') return worker.postponements.untilKey(job, given.error);
  return freeDeferral ? given : { ...given, needsCopy: true };
}

/** Returns undefined if the job has neither undos nor children. */
function ownDeadlineOf(session: Session | undefined): number | undefined {
  if (session === undefined) return undefined;
  const { journal, isUndoing } = session;
  if (!journal.isUndoable && journal.dependents.length === 0) return undefined;
  return isUndoing ? session.undoDeadlineAt : session.deadlineAt;
}
