/** Why `erase()` has left a job, and what to do about it. */
const MESSAGES = {
  running: 'It is running. Call erase() again when it has ended.',
  settling: 'A worker has yet to finish with it. Call erase() again while a worker of its queue runs.',
  undoing: 'A worker must first undo its steps. Call erase() again when that is done.',
  'undo-failed':
    'It owes an undo. Call admin.steps.retryUndos(), or give the undo up with admin.steps.forget().',
  needed:
    'Its parent, or another job of its flow, may still need its outcome. Let that job end, or erase it too.',
  chained:
    'It is stored in an earlier job of its chain, which does not match. Let that job end, or erase it too.',
  redacted: 'A value that the filter compares is stored redacted. If the job should go, pass its id as text.',
  encrypted:
    'A value that the filter compares is stored encrypted. Call erase() in a process that has the key.',
  unreadable:
    'It may match, but a value that the filter compares cannot be read. If the job should go, pass its id as text.',
  aborted: 'The signal has aborted. Call erase() again.',
} as const;

/** Why `erase()` has left a job. */
export type RemainingReason = keyof typeof MESSAGES;

/** A job that matches the filter of `erase()`, or that may match it, and still has data. */
export interface RemainingJob {
  readonly id: string;
  readonly reason: RemainingReason;
  /** The reason in words, with what to do. */
  readonly message: string;
}

export function remainingJob(id: string, reason: RemainingReason): RemainingJob {
  return { id, reason, message: MESSAGES[reason] };
}
