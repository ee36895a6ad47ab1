import { withTimeline } from '../tracking/index.js';
import { erasedOutcome } from './child-outcome.js';
import { ENDED_MS, stageOfRun } from './run-record.js';
import type { StepsParts } from './stopped-jobs.js';
import type { ShownStep } from './stored-step.js';

/** Deletes the steps and signals of a job that has ended and owes no undo, and what its parent has of it. It is safe to repeat. */
export async function eraseSteps(steps: StepsParts, id: string, parent: string | undefined): Promise<void> {
  const { parking, stopped, children, tracker } = steps;
  // What follows is for a job whose worker has crashed at its end, or that has got a signal before its start.
  await stopped.forget(id);
  const journal = await parking.readJournal(id);
  await journal.erase(journal.extent);
  await stopped.records.update(id, (stored) => (stored?.job ? undefined : null));
  await parking.records.leaveTombstone(id, (run) => run !== null && stageOfRun(run) !== 'ended', ENDED_MS);
  if (parent === undefined) return;
  await children.outcomes.update(id, erasedOutcome);
  await tracker.records.update(parent, (status) => {
    const timeline = (status?.timeline ?? []) as readonly ShownStep[];
    const hasData = (step: ShownStep) => step.child === id && (step.shown ?? step.error) !== undefined;
    if (status === null || !timeline.some(hasData)) return undefined;
    const emptied = { shown: undefined, encryptedShown: undefined, error: undefined };
    return withTimeline(
      status,
      timeline.map((step) => (hasData(step) ? { ...step, ...emptied } : step)),
    );
  });
}
