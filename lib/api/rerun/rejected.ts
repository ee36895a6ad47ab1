import { RerunRejectedException, type RerunRejection } from '../../contract/index.js';

/** `problem` continues a sentence that begins with the job. */
export function rejected(reason: RerunRejection, id: string, problem: string): RerunRejectedException {
  return new RerunRejectedException(reason, `rerun(): job ${id} ${problem}`);
}

export function keyTaken(id: string): RerunRejectedException {
  return rejected(
    'key-taken',
    id,
    'has a unique key that another job holds now. Wait for that job, or cancel it.',
  );
}
