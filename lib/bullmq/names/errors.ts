// A worker knows these errors by their names, so the classes of the bullmq package work too.

/** Throw it to fail a job although it has attempts left. */
export class UnrecoverableError extends Error {
  constructor(message = 'bullmq:unrecoverable') {
    super(message);
    this.name = new.target.name;
  }
}

/** Throw it after `job.moveToDelayed()`. */
export class DelayedError extends Error {
  override name = 'DelayedError';

  constructor(message = 'bullmq:movedToDelayed') {
    super(message);
  }
}

/** Throw it after `job.moveToWait()`. */
export class WaitingError extends Error {
  override name = 'WaitingError';

  constructor(message = 'bullmq:movedToWait') {
    super(message);
  }
}

/** Throw it after `queue.rateLimit()`. The job is requeued without spending an attempt. */
export class RateLimitError extends Error {
  override name = 'RateLimitError';

  constructor(message = 'bullmq:rateLimitExceeded') {
    super(message);
  }
}

/** Whether the error, its class or a parent class has this name. */
export function isNamed(error: unknown, name: string): boolean {
  if (typeof error !== 'object' || error === null) return false;
  return (
    Reflect.get(error, 'name') === name ||
    error.constructor?.name === name ||
    isNamed(Object.getPrototypeOf(error), name)
  );
}

// Programs test the codes and the messages of the next five, so those are the same as in BullMQ.

export function missingJob(id: string | undefined, operation: string): Error {
  return Object.assign(new Error(`Missing key for job ${id}. ${operation}`), { code: -1 });
}

export function ownedByScheduler(id: string | undefined): Error {
  const message = `Job ${id} belongs to a job scheduler and cannot be removed directly. removeJob`;
  return Object.assign(new Error(message), { code: -8 });
}

export function pendingChildren(id: string): Error {
  return Object.assign(new Error(`Job ${id} has pending dependencies. moveToFinished`), { code: -4 });
}

export function failedChildren(id: string): Error {
  const message = `Cannot complete job ${id} because it has at least one failed child. moveToFinished`;
  return Object.assign(new UnrecoverableError(message), { code: -9 });
}

export function wrongState(id: string | undefined, state: string, operation: string): Error {
  return Object.assign(new Error(`Job ${id} is not in the ${state} state. ${operation}`), { code: -3 });
}

const warned = new Set<string>();

/** A program's standard output stays its own. After 100 warnings there are no more, so that memory stays bounded. */
export function warnOnce(message: string): void {
  if (warned.has(message) || warned.size >= 100) return;
  warned.add(message);
  process.emitWarning(message, 'KinetisQueueWarning');
}
