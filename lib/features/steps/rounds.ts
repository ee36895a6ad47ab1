// What a delivery does before its replay: it takes up an operator's retry, and starts the next round once all is undone.
import { createHash } from 'node:crypto';
import type { Entry } from './journal.js';
import { queued, templateFrom } from './run-record.js';
import type { Session } from './session.js';
import { failureFrom, type StoredStep } from './stored-step.js';
import { descendantsOf, retireChildren } from './tree.js';

const UNPAID = 'The job cannot start afresh, because an undo has failed.';

/** A job that had ended and has got a claim was retried. It gets a new deadline. Every write is safe to repeat. */
export async function takeUpRetry(session: Session): Promise<void> {
  const {
    journal,
    claim,
    parts: { steps },
    delivery: { job },
  } = session;
  const { wake, round } = job.body.steps ?? {};
  // The journal is gone, but the idempotency keys of its undone steps must not return.
  if (round && journal.deadlineAt === null) await session.append({ retry: true, round });
  if (session.view.value?.state !== 'failed' && !session.view.value?.isRetried) return;
  const deadlineAt = (session.deadlineAt = session.newDeadline());
  await session.updateRun((run, now) =>
    queued({ ...run, wake, deadlineAt, job: templateFrom(job), isRetried: true }, now),
  );
  await session.request(() => journal.keepThrough(deadlineAt));
  if (journal.hasUndos || claim.isForUndo) {
    await session.request(async () => {
      for (const { id } of await descendantsOf(steps, journal)) await steps.stopped.retryUndos(id);
    });
    const entries: Entry[] = journal.debts.map(({ name }) => ({
      name,
      type: 'undo',
      state: 'waiting',
      startedAt: session.now,
    }));
    const failure = journal.failure ?? failureFrom(new Error(UNPAID), 'fatal');
    if (!claim.isForUndo) entries.push({ failure: { ...failure, isRetried: true } });
    await Promise.all(entries.map((entry) => session.append(entry)));
  } else {
    const waiting = [...journal.openChildren, ...journal.unhandled];
    await Promise.all(waiting.map((step) => retryChild(session, step)));
    await session.append({ retry: true });
  }
  await session.noteStuckUndos();
  await session.updateRun((run) => ({ ...run, isRetried: false }));
}

async function retryChild(session: Session, step: StoredStep): Promise<void> {
  const { children } = session.parts.steps;
  const { name, type, startedAt, child, isPushed, resumes } = step;
  if (child === undefined) return;
  const outcome = await session.request(() => children.outcomeOf(child));
  const choice = outcome ? await session.request(() => children.onRetry(child, outcome)) : 'keep';
  const push = choice === 'resume' ? { resumes: outcome?.finishedAt } : { isPushed, resumes };
  // The retry forgets a failed step, which then gets a new child.
  await session.append({
    name,
    type,
    startedAt,
    child,
    ...push,
    state: choice === 'replace' ? 'failed' : 'waiting',
  });
}

/** Starts a retried job afresh, unless it or a descendant still owes an undo. Call it when the descendants have ended. */
export async function startRound(session: Session): Promise<void> {
  const {
    journal,
    parts: { steps },
  } = session;
  if (!session.awaitsRound) return;
  const descendants = await session.request(() => descendantsOf(steps, journal));
  if (descendants.some((each) => each.journal?.debts.length)) return;
  await session.request(() => retireChildren(steps, journal));
  await session.noteStuckUndos();
  await session.updateRun((run) => ({ ...run, isUndoing: false }));
  await session.append({ retry: true });
}

/** Returns how many attempts came before the last one that has finished a step or moved a cursor. */
export async function attemptsBeforeProgress(session: Session): Promise<number> {
  const { attempts, body } = session.delivery.job;
  if (attempts === 1) return 0;
  const { cursors, progress } = session.view.value ?? {};
  const finished = [...session.journal.steps.values()].filter(({ state }) => state !== 'waiting').length;
  const mark = createHash('sha256')
    .update(JSON.stringify([body.steps?.wake, finished, cursors]))
    .digest('base64url');
  if (progress?.mark === mark) return progress.attempts;
  await session.updateRun((run) => ({ ...run, progress: { mark, attempts: attempts - 2 } }));
  return attempts - 2;
}
