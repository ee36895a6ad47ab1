import type { CaughtBy, SourceMutant, SourceMutants } from './mutant.js';

function mutant(name: string, find: string, replace: string, caughtBy: CaughtBy): SourceMutant {
  return { patches: [{ file: `lib/features/steps/${name}.ts`, find, replace }], caughtBy };
}

const test = (file: string, title: string): CaughtBy => ({
  file: `test/features/steps/${file}.test.ts`,
  tests: [title],
});

export const stepMutants: SourceMutants = {
  'steps start a round before a failed undo is paid': mutant(
    'session',
    'this.journal.debts.length === 0',
    'this.journal.undos.length === 0',
    test('debts', 'is paid before the next round'),
  ),
  'steps keep the idempotency keys of an undone round': mutant('session', ':${round}:', ':0:', {
    simulation: 'undone-key-reused',
  }),
  'steps drop the debt of a cancelled job': mutant('job-end', 'journal.owed.length > 0', 'false', {
    simulation: 'undo-lost',
  }),
  'steps lose a retry of undos while the worker finishes': mutant(
    'stopped-jobs',
    'selected.run?.job',
    '(await parking.records.read(id)).value?.job',
    test(
      'just-ended',
      'runs the undos of a cancelled job that it has accepted, whenever a slow worker goes on',
    ),
  ),
  'steps do not wait for the worker of a job that has just failed': mutant(
    'stopped-jobs',
    'status.value?.failedDelivery?.isUnsettled',
    'false',
    { simulation: 'debt-not-found' },
  ),
  'steps lose a debt in a flush': mutant(
    'steps',
    'owes && keepsDebts',
    'false',
    test('debts', 'is all that a retry runs of a job that was flushed'),
  ),
  'steps count a removed undo as paid': mutant(
    'handler-steps',
    'if (undo) this',
    'this',
    test('debts', 'stays owed if its step has lost the option'),
  ),
  'steps do not record the start of a step with an undo': mutant(
    'attempts',
    'if (!step.isUncertain)',
    'if (false)',
    test('debts', 'reports a step that ends with a crash, and keeps its key in the next round'),
  ),
  'steps add up crashes despite progress': mutant(
    'rounds',
    'if (attempts === 1)',
    'if (true)',
    test('debts', 'after steps leave the job succeeded'),
  ),
  'steps excuse crashes without progress': mutant(
    'rounds',
    'progress?.mark === mark',
    'false',
    test('debts', 'after the same checkpoint leave the job failed'),
  ),
  'steps delete the journal of a job that can be retried': mutant(
    'stopped-jobs',
    '(await this.isUnlisted(id, stopped))',
    'true',
    test('debts', 'keeps a journal exactly as long as its job can be retried'),
  ),
  'steps show a sensitive value': mutant(
    'stored-step',
    ', shown: REDACTED',
    '',
    test('sensitive', 'shows a sensitive value only to the handler'),
  ),
  'steps undo a parent before its child': mutant(
    'verdicts',
    'active.length === 0',
    'true',
    test('tree', 'undoes from the youngest on'),
  ),
  'steps replace a child that its parent has cancelled': mutant(
    'children',
    "suspended: 'resume'",
    "suspended: 'replace'",
    test('tree', 'resumes a listed child and its cancelled sibling'),
  ),
  'steps run the retried child of a parent that was undone and forgotten': mutant(
    'stopped-jobs',
    'retire(id, parent.isUndoable)',
    'retire(id)',
    test('tree', 'a retried child ships only for an order that stands (charge)'),
  ),
  'steps undo a job in a message that does not know its next round': mutant(
    'step-runs',
    'if (isBehind &&',
    'if (false &&',
    test('debts', 'before the job parks for its undos bring no undone key back after forget()'),
  ),
  'steps run in a class that has lost them': mutant(
    'step-runs',
    '&& journal.hasWork',
    '&& false',
    test('debts', 'does not run a cancelled job, whose undo stays owed'),
  ),
  'steps delete a journal that leads to a debt': mutant(
    'stopped-jobs',
    '!tree.some(mayOwe)',
    'true',
    test('tree-debts', 'pays the debt below a cancelled child before the next round'),
  ),
  'steps resume a child without a retry': mutant(
    'rounds',
    'journal.retriedChildren.has(step.child)',
    'true',
    test(
      'tree-debts',
      'does not resume a child whose undos are retried before its parent learns of its failure',
    ),
  ),
  'steps run the child of an undone parent': mutant(
    'child-runs',
    "choice === 'run'",
    'true',
    test('tree', 'ships once after an undo if the retry begins with: all'),
  ),
  'steps time out without closing the name of the signal': mutant(
    'runner',
    'this.#session.closeWaits(finished.map(({ wait }) => wait.step))',
    'undefined',
    test('late-signals', 'the reply is true, whenever a slow signal lands in the replay'),
  ),
  'steps accept a signal after its timeout': mutant('run-record', 'now < cutoffOf(run, name)', 'true', {
    simulation: 'signal-lost',
  }),
  'steps trust a cached journal': mutant(
    'step-runs',
    'if (isCached &&',
    'if (false &&',
    test(
      'journal-cache',
      'replays the stored steps if they differ from those that the worker has left, as after a failover',
    ),
  ),
  'steps trust a cached journal after a delivery that did not park': mutant(
    'journal-cache',
    '${claimId}',
    '',
    test(
      'journal-cache',
      'hides a value that another worker has marked as sensitive in a delivery that did not park',
    ),
  ),
  'steps commit a child without their claim': mutant(
    'session',
    'checks: [{',
    'unchecked: [{',
    test('child-commits', 'starts no child for a worker that was frozen while another one finished the job'),
  ),
  'steps show the id of a child before its push': mutant('timeline', '!(await hasStatus(childId))', 'false', {
    simulation: 'unknown-id',
  }),
  'steps do not name the parent of a retried child': mutant('failed-parents', 'job !== null', 'false', {
    simulation: 'parent-not-named',
  }),
};
