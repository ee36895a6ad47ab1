import type { SourceMutant, SourceMutants } from './mutant.js';

const WRITER = 'lib/features/output/writer.ts';

/** Without `stories`, one of the first seeds must break the rule. */
function mutant(
  [name, find, replace]: readonly [file: string, find: string, replace: string],
  simulation: string,
  stories?: string,
): SourceMutant {
  const caughtBy = stories === undefined ? { simulation } : { simulation, stories };
  return { patches: [{ file: `lib/${name}.ts`, find, replace }], caughtBy };
}

/** Bugs in budgets and in the output of a job. */
export const generationMutants: SourceMutants = {
  'a waiter that leaves a budget moves the earlier ones forward': mutant(
    [
      'features/budgets/budgets',
      'return left(record, call);',
      'return credited(left(record, call), amount);',
    ],
    'over-budget',
  ),
  'a refund to a budget is repeated after a lost reply': mutant(
    ['features/budgets/budgets', 'return amount < 0 ? this.#outages', 'return amount !== 0 ? this.#outages'],
    'over-budget',
    '^spending/run/one-server',
  ),
  'a call that is aborted keeps the budget of its group': mutant(
    ['features/budgets/budgets', 'await this.#credit(delivery, taken, amount);', ''],
    'budget-unused',
    '^spendingStep/run\\+cancel/one-server',
  ),
  'a call that is aborted stays in the line of its budget': mutant(
    ['features/budgets/budgets', 'return left(record, call);', 'return undefined;'],
    'budget-unused',
  ),
  'a small call overtakes a large one in a budget': mutant(
    [
      'features/budgets/budget-record',
      'waiting: [...record.waiting, call] }',
      'waiting: [...record.waiting, call].toSorted((a, b) => a[1] - b[1]) }',
    ],
    'spend-overtaken',
  ),
  'the wait for a budget counts towards the timeout': mutant(
    ['worker/delivery/delivery', 'this.timeLimit?.hold(isWaiting);', ''],
    'wait-timed-out',
  ),
  'a stop during the wait for a budget costs an attempt': mutant(
    [
      'features/budgets/budgets',
      "delivery.interruption ??= { action: 'requeue', error, delaySeconds: 0, isInterrupted: true };",
      '',
    ],
    'wrong-attempt',
    '^spending/deploy/one-server',
  ),
  'a step is stored before its output': mutant(
    ['features/steps/attempts', 'return current.beforeEnd?.();', ''],
    'output-cut',
    '^writingSteps/run\\+read/one-server',
  ),
  // Either check alone stops a frozen worker.
  'the writer of output ignores a lost lease and a lost claim': {
    patches: [
      { file: WRITER, find: 'if (claimOf(delivery)?.owns(', replace: 'if (true || claimOf(delivery)?.owns(' },
      {
        file: WRITER,
        find: 'isStaleDelivery(delivery) || delivery.abortReason instanceof LeaseLostException',
        replace: 'false',
      },
    ],
    caughtBy: { simulation: 'attempt-fell', stories: '^writing/run\\+readInParts/one-server' },
  },
  'a page of output is repeated after a lost reply': mutant(
    ['features/output/output-store', ' || (await this.page(id, number))?.writer === writer', ''],
    'wrong-piece',
    '^writing/run\\+readInParts/one-server',
  ),
  'a reader that resumes gets its last piece again': mutant(
    ['features/output/reader', '(index += 1) <= Number(lastSeen)', '(index += 1) < Number(lastSeen)'],
    'readers-disagree',
    '^writing/run\\+readInParts/one-server',
  ),
  'a page of output is stored without encryption': mutant(
    ['features/output/output-store', '{ ...page, segments }', 'page'],
    'secret-stored',
  ),
  'the head of output goes with its pages': mutant(
    ['features/output/output-store', 'if (view.value?.attempts.length) return this.#delete(id);', ''],
    'kept-forever',
    '^expiringOutput/run\\+readLate/one-server',
  ),
};
