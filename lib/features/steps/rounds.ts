// What a delivery does before its replay: it takes up an operator's retry, and starts the next round once all is undone.
import { createHash } from 'node:crypto';
import type { QueuedJob } from '../../contract/index.js';
import { newId, type Verdict } from '../../queue/index.js';
import type { Entry, Journal } from './journal.js';
import { queued, type Run, templateFrom } from './run-record.js';
import { Interruption, type Session } from './session.js';
import type { Steps } from './steps.js';
import { failureFrom, type StoredStep } from './stored-step.js';
import { logOwed, park, UNDO_NEXT } from './verdicts.js';

const UNPAID = 'The job cannot start afresh, because an undo has failed.';

/** Whether the job is new, or its steps were forgotten. A signal may have created a record since. */
function isUnknown(run: Run | null): boolean {
  return run === null || (run.state === 'queued' && run.job === undefined);
}

/** Reads the journal of a delivery, after deleting what is left of a forgotten one. */
export async function currentJournal(
  { parking, stopped }: Steps,
  { id, body }: QueuedJob,
  run: Run | null,
): Promise<Journal> {
  const stored = await parking.readJournal(id);
  // A frozen worker can create one page before it notices that it has lost the job. Its steps have the keys of an undone round.
  const isStray = isUnknown(run) && stored.extent.length === 1 && stored.round < (body.steps?.round ?? 0);
  const forgotten = isStray ? stored.extent : run?.forgotten;
  if (!forgotten) return stored;
  // A frozen worker may have read the next journal.
  if (!isStray && stored.extent.version === forgotten.version) await stopped.retireChildren(stored);
  await stored.erase(forgotten);
  return parking.readJournal(id);
}

/** A job that had ended and has got a claim was retried. It gets a new deadline. Every write is safe to repeat. */
export async function takeUpRetry(session: Session): Promise<void> {
  const {
    journal,
    claim,
    parts: { steps },
    delivery: { job },
  } = session;
  const { wake, round } = job.body.steps ?? {};
  const { value: seen } = session.view;
  const { failures = [], attempts = 1 } = claim.view.value ?? {};
  // A retry resets the attempts, but keeps their failures.
  const hasRunBefore = wake !== undefined || failures.length >= attempts;
  if (hasRunBefore && isUnknown(seen) && journal.extent.length === 0) journal.takeNewVersion();
  // The journal is gone, but the idempotency keys of its undone steps must not return.
  if ((round ?? seen?.forgotten) && journal.deadlineAt === null) {
    journal.takeNewVersion();
    await session.append({ retry: true, round: round ?? 0 });
  }
  if (seen?.state !== 'failed' && !seen?.isRetried) return;
  const deadlineAt = (session.deadlineAt = session.newDeadline());
  await session.updateRun((run, now) => {
    if (run.forgotten ? !seen.forgotten : run.state !== 'failed' && !run.isRetried)
      throw new Interruption('The steps of the job have just been forgotten.');
    return queued(
      { ...run, wake, deadlineAt, job: templateFrom(job), isRetried: true, forgotten: undefined },
      now,
    );
  });
  await session.request(() => journal.keepThrough(deadlineAt));
  if (journal.isUndoable || claim.isForUndo) {
    await session.stopChildren();
    await session.request(async () => {
      for (const { id } of await steps.children.treesOf(journal.dependents))
        await steps.stopped.retryUndos(id);
    });
    const entries: Entry[] = journal.debts.map(({ name }) => ({
      name,
      type: 'undo',
      state: 'waiting',
      startedAt: session.now,
    }));
    const failure = journal.failure ?? failureFrom(new Error(UNPAID), 'fatal');
    if (!claim.isForUndo) entries.push({ failure: { ...failure, startsAfresh: true } });
    await session.appendAll(entries);
  } else {
    const unfinished = [...journal.openChildren, ...journal.unhandled].filter(({ child }) => child);
    const children = await Promise.all(unfinished.map((step) => retryChild(session, step)));
    // The retry forgets the steps of failed children, so they must return in the same page.
    await session.appendAll([{ retry: true }, ...children]);
  }
  await session.noteStuckUndos();
  await session.updateRun((run) => ({ ...run, isRetried: false }));
}

/** Reads the outcomes of the children. One that was still undoing its steps when the job was retried resumes now. Any other that has stopped fails its step. */
export async function resumeChildren(session: Session): Promise<void> {
  await session.readChildren();
  const { journal, outcomes } = session;
  for (const step of session.isUndoing ? [] : journal.openChildren) {
    const outcome = outcomes.get(step.child);
    if (!outcome?.isSuspended) continue;
    const next = journal.retriedChildren.has(step.child) ? await retryChild(session, step) : step;
    if (next.isPushed) outcomes.set(step.child, { ...outcome, isSuspended: undefined });
    else await session.append(next);
  }
}

function retryChild(
  session: Session,
  { name, type, state, startedAt, child = '', isPushed, resumes }: StoredStep,
): Promise<StoredStep> {
  const { children } = session.parts.steps;
  const wasPushed = state !== 'waiting' || isPushed === true || resumes !== undefined;
  return session.request(async () => {
    const outcome = await children.outcomeOf(child);
    const choices = {
      keep: { child, isPushed, resumes },
      resume: { child, resumes: outcome?.finishedAt },
      replace: { child: newId() },
    };
    return {
      name,
      type,
      startedAt: state === 'failed' ? session.now : startedAt,
      state: 'waiting',
      ...choices[outcome ? await children.onRetry(child, outcome, wasPushed) : 'keep'],
    };
  });
}

/** Starts a retried job afresh once it has paid its undos, or fails it if a descendant has not. Call it when those have ended. */
export async function startRound(session: Session): Promise<Verdict | undefined> {
  const {
    journal,
    parts: { steps },
  } = session;
  if (!session.awaitsRound) return undefined;
  const descendants = await session.request(() => steps.children.treesOf(journal.dependents));
  // An operator may have retried one of them just now.
  if (descendants.some((each) => !each.journal) && session.now < session.undoDeadlineAt)
    return park(UNDO_NEXT);
  const debtor = descendants.find((each) => each.journal?.owed.length);
  if (debtor) {
    const undo = debtor.journal?.owed[0] as StoredStep;
    const error = new Error(
      `The job cannot start afresh while its descendant ${debtor.id} owes the undo of "${undo.name}". Retry that undo, ` +
        "or do it by hand and forget that job's steps.",
    );
    logOwed(session, { ...undo, error });
    return { action: 'fail', cause: 'fatal', error };
  }
  await session.request(() => steps.stopped.retireChildren(journal));
  await session.noteStuckUndos();
  await session.updateRun((run) => ({ ...run, isUndoing: false, cursors: {} }));
  await session.append({ retry: true });
  return undefined;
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
