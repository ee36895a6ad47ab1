// What a delivery does before its replay: it takes up an operator's retry, and starts the next round once all is undone.
import { hash } from 'node:crypto';
import type { QueuedJob } from '../../contract/index.js';
import { newId, type Verdict } from '../../queue/index.js';
import type { JournalEntry, Journal } from './journal.js';
import {
  awaitsRetry,
  FIRST_LOOKUP_MS,
  retryBegun,
  retryRecorded,
  roundStarted,
  type Run,
  stageOfRun,
  withProgress,
} from './run-record.js';
import { Interruption, type Session } from './session.js';
import type { Steps } from './steps.js';
import { failureFrom, type StoredStep } from './stored-step.js';
import { logOwed, park, UNDO_NEXT } from './verdicts.js';

const UNPAID = 'The job cannot restart, because an undo has failed.';

/** Reads the journal of a delivery, after deleting what is left of a forgotten one. */
export async function currentJournal(
  { parking, stopped }: Steps,
  { id, body }: QueuedJob,
  run: Run | null,
): Promise<Journal> {
  const stored = await parking.readJournal(id, run?.pages);
  // A frozen worker can create one page before it notices that it has lost the job. Its steps have the keys of an undone round.
  const isStray =
    stageOfRun(run) === 'uncopied' && stored.extent.length === 1 && stored.round < (body.steps?.round ?? 0);
  const forgotten = isStray ? stored.extent : run?.forgotten;
  if (!forgotten) return stored;
  // A frozen worker may have read the next journal.
  if (!isStray && stored.extent.version === forgotten.version) await stopped.retireChildren(stored);
  await stored.erase(forgotten);
  return parking.readJournal(id);
}

/** Fills the places of the pages that a failover has lost while the job was parked, so that every reader sees the later ones. */
export async function closeGaps(session: Session): Promise<void> {
  if (!session.journal.hasLostPages) return;
  const { id, class: name } = session.delivery.job;
  await session.appendAll([]);
  session.parts.steps.tracker.connection.reporter.warn(
    `The state store has lost steps of job ${name} (${id}), as it can in a failover. They may run again, and cannot be undone. ` +
      'Check their effects.',
  );
}

/** Prepares the empty journal of a job that has run before, and whose steps have been forgotten since. */
export async function replaceForgottenJournal(session: Session): Promise<void> {
  const { journal, claim, delivery } = session;
  const { wake, round } = delivery.job.body.steps ?? {};
  const { value: run } = session.view;
  const { failures = [], attempts = 1 } = claim.view.value ?? {};
  // A retry resets the attempts, but keeps their failures.
  const hasRunBefore = wake !== undefined || failures.length >= attempts;
  if (hasRunBefore && stageOfRun(run) === 'uncopied' && journal.extent.length === 0) journal.takeNewVersion();
  // The journal is gone, but the idempotency keys of its undone steps must not return.
  if ((round || run?.forgotten) && journal.deadlineAt === null) {
    journal.takeNewVersion();
    await session.append({ retry: true, round: round ?? 0 });
  }
}

/** A job that had stopped and has got a claim was retried. It gets a new deadline. Every write is safe to repeat. */
export async function takeUpRetry(session: Session): Promise<void> {
  const { journal, claim, delivery } = session;
  const { value: seen } = session.view;
  if (seen === null || !awaitsRetry(seen)) return;
  const deadlineAt = (session.deadlineAt = session.newDeadline());
  await session.updateRun((run, now) => {
    const next = retryBegun(run, seen, delivery.job, deadlineAt, now);
    if (next === undefined) throw new Interruption('The steps of the job have just been deleted.');
    return next;
  });
  await session.request(() => journal.keepThrough(deadlineAt));
  if (journal.isUndoable || claim.isForUndo) await reopenUndos(session);
  else await reopenFailedSteps(session);
  await session.noteStuckUndos();
  await session.updateRun(retryRecorded);
}

/** A job with undos first pays those that it and its descendants still owe. `startRound()` then starts it afresh. */
async function reopenUndos(session: Session): Promise<void> {
  const { journal, claim } = session;
  await session.stopChildren();
  await session.request(() => session.parts.steps.stopped.retryUndosBelow(journal));
  const entries: JournalEntry[] = journal.debts.map(({ name }) => ({
    name,
    type: 'undo',
    state: 'waiting',
    startedAt: session.now,
  }));
  const failure = journal.failure ?? failureFrom(new Error(UNPAID), 'fatal');
  if (!claim.isForUndo) entries.push({ failure: { ...failure, startsAfresh: true } });
  await session.appendAll(entries);
}

/** A job without undos keeps its finished steps. It repeats the steps that failed, and resumes or replaces their children. */
async function reopenFailedSteps(session: Session): Promise<void> {
  const { journal } = session;
  const unfinished = [...journal.openChildren, ...journal.unhandled].filter(({ child }) => child);
  const children = await Promise.all(unfinished.map((step) => retryChild(session, step)));
  // The retry forgets the steps of failed children, so they must return in the same page.
  await session.appendAll([{ retry: true }, ...children]);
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

/** Makes the replay push the children again that a failover has lost. A job that a child's end has woken leaves that to its timer. */
export async function reopenLostChildren(session: Session): Promise<void> {
  const { journal, outcomes, parts } = session;
  const pushed = journal.openChildren.filter(({ isPushed }) => isPushed);
  const isOverdue = pushed.some(({ startedAt }) => session.now - startedAt >= FIRST_LOOKUP_MS);
  if (!isOverdue || outcomes.size > 0 || session.isUndoing) return;
  const ids = await session.request(() => parts.steps.children.lostAmong(pushed.map(({ child }) => child)));
  const lost = pushed.filter(({ child }) => ids.includes(child));
  await Promise.all(lost.map((step) => session.append({ ...step, isPushed: undefined })));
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
      `The job cannot restart while its descendant ${debtor.id} has an unfinished undo of "${undo.name}". Retry that undo, ` +
        "or do it by hand and delete that job's steps with `job forget-steps`.",
    );
    logOwed(session, { ...undo, error });
    return { action: 'fail', cause: 'fatal', error };
  }
  await session.request(() => steps.stopped.retireChildren(journal));
  await session.noteStuckUndos();
  await session.updateRun(roundStarted);
  await session.append({ retry: true });
  return undefined;
}

/** Returns how many attempts came before the last one that has finished a step or moved a cursor. */
export async function attemptsBeforeProgress(session: Session): Promise<number> {
  const { attempts, body } = session.delivery.job;
  if (attempts === 1) return 0;
  const { progress, cursorMoves } = session.view.value ?? {};
  const finished = [...session.journal.steps.values()].filter(({ state }) => state !== 'waiting').length;
  const mark = hash('sha256', JSON.stringify([body.steps?.wake, finished, cursorMoves]), 'base64url');
  if (progress?.mark === mark) return progress.attempts;
  // The previous attempt has made the progress, so it still counts, and so does this one.
  await session.updateRun((run) => withProgress(run, mark, attempts - 2));
  return attempts - 2;
}
