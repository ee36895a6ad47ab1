import type { SourceMutant, SourceMutants } from './mutant.js';

function mutant(
  [name, find, replace]: readonly [file: string, find: string, replace: string],
  simulation: string,
  stories: string,
): SourceMutant {
  return { patches: [{ file: `lib/features/${name}.ts`, find, replace }], caughtBy: { simulation, stories } };
}

/** Each does harm only if a fault hits one particular request, or in one starting state. */
export const sweepMutants: SourceMutants = {
  'a canceller leaves no timer for a parked job': mutant(
    ['tracking/cancellation', 'await tracker.steps.beforeCancel(id, seen);', ''],
    'undo-lost',
    '^awaitingSignal/cancel/',
  ),
  'a schedule gives up a job whose push is refused': mutant(
    ['schedules/firing', 'staysPending(outcome) &&', "outcome.status === 'unknown' &&"],
    'schedule-stranded',
    '^schedule/run/separate-store',
  ),
  'the repair of a batch does not push a retried member': mutant(
    [
      'batches/batch-progress',
      'new Set(isRepair ? [] : pushing)',
      'new Set(isRepair ? states.indexesOf(MEMBER.retried) : pushing)',
    ],
    'batch-stranded',
    '^failedUntrackedMember/retryBatch',
  ),
  'a deleted job keeps its data in its status': mutant(
    ['tracking/failed-deletion', 'body.track && records.deleteData(id, isDeleted),', ''],
    'deleted-data-kept',
    '^failedMember/forget',
  ),
  'a batch keeps its copy of a deleted member': mutant(
    ['tracking/failed-deletion', 'await batches.deleteCopies(body, isDeleted);', ''],
    'deleted-job-runs',
    '^failedMember/forget',
  ),
  'a rerun leaves the old arguments in the copy of its batch': mutant(
    ['batches/member-arguments', '(stored ? withArgumentsOf(job, stored) : undefined)', 'undefined'],
    'wrong-options',
    '^failedUntrackedMember/rerun',
  ),
  'a retried parent restarts while its child owes an undo': mutant(
    ['steps/rounds', 'if (debtor) {', 'if (false) {'],
    'round-before-undo',
    '^childOwingUndoTwice/retry/',
  ),
  'the repair of a cancellation does not tell the parent': mutant(
    ['steps/steps', 'await this.#tellParent(id, parent);\n    return value', 'return value'],
    'not-repaired',
    '^childInBackoff/cancelChild/one-server',
  ),
  'an ack appends an outcome although its message is marked': mutant(
    [
      '../backends/memory/memory-backend',
      'if (settlement.outcome !== undefined && !entry.claim) return STALE;',
      '',
    ],
    'status-doubled',
    '^lazyRunning/run.cancel/',
  ),
  'a read of a lazy job does not look for its record again': mutant(
    ['tracking/status-store', 'if (open.length === 0) return { now, records };', 'return { now, records };'],
    'unknown-id',
    '^lazyWithProgress/',
  ),
  'a caller gives a lazy job its record without a mark': mutant(
    ['../state/derived-versions', 'else marks.push(', "else if (type === 'leased') marks.push("],
    'status-revived',
    '^lazyDelayed/reschedule/',
  ),
  'a worker gives a lazy job its record without checking the message': mutant(
    ['../state/derived-versions', 'else marks.push(', "else if (origin.type === 'message') marks.push("],
    'status-revived',
    '^lazyFailing/',
  ),
  'no worker removes an expired outcome': mutant(
    ['tracking/outcome-expiry', 'await outcomes.remove(queue, ids);', ''],
    'kept-too-long',
    '^lazyRunning/awaitResult/',
  ),
  'an erasure does not look for the message of a child that it finds late': mutant(
    ['../api/erase/erasure', 'this.#messages = this.#messages.anew();', ''],
    'erased-data-stored',
    '^failedChild/run.erase/one-server',
  ),
  'an erasure overlooks the result in a journal': mutant(
    ['batches/erasure', 'if (failure ?? result) indexes.add(index);', 'if (failure) indexes.add(index);'],
    'erased-data-stored',
    '^untrackedFlow/run.erase/one-server',
  ),
  'an erasure deletes a job that owes an undo': mutant(
    ['../api/erase/obstacles', 'if (owed) return owed;', ''],
    'undo-lost',
    '^owingUndo/erase/one-server',
  ),
};
