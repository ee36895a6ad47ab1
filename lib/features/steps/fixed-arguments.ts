// A retry replays the stored steps, so a job can get new arguments only while nothing stored depends on the old ones.
import type { JobBody } from '../../contract/index.js';
import type { Journal } from './journal.js';
import type { Steps } from './steps.js';

/** Completes "The arguments cannot change, because". Returns null if they can. The job must have failed. */
export async function whyArgumentsAreFixed(
  steps: Steps,
  { id, parent, steps: own }: JobBody,
): Promise<string | null> {
  if (own !== undefined) {
    await steps.stopped.waitForRecords(id);
    const { value: run } = await steps.parking.records.read(id);
    if (run?.job) return 'the failure of its steps is still being recorded. Try again in a minute';
    const hasCursor = Object.keys(run?.cursors ?? {}).length > 0;
    if (!run?.forgotten && (hasCursor || hasResults(await steps.parking.readJournal(id))))
      return 'one of its steps has finished or has left work behind. Rerun it without args, or push a new job';
  }
  // The retry of a child restarts an undone ancestor instead, whose code then pushes a new child.
  for (let above = parent?.id; above !== undefined; above = await parentOf(steps, above)) {
    if ((await steps.parking.readJournal(above)).isUndoable)
      return `its ancestor ${above} has undos, and would push it again with its own arguments. Push a new job`;
  }
  return null;
}

/** A retry repeats only the failed steps that the handler has not gone on from, and those that were still open. */
function hasResults({ steps, unhandled, uncertain }: Journal): boolean {
  return (
    uncertain.size > 0 ||
    steps
      .values()
      .some((step) => step.child !== undefined || (step.state !== 'waiting' && !unhandled.includes(step)))
  );
}

async function parentOf({ tracker, stopped }: Steps, id: string): Promise<string | undefined> {
  return ((await tracker.records.read(id)).value ?? (await stopped.records.read(id)).value)?.parent;
}
