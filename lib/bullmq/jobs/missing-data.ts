// A finished job whose data or result cannot be read must not break the list that contains it. It shows a placeholder instead.
import { InvalidQueueArgumentException } from '../../contract/index.js';
import { warnOnce } from '../names/errors.js';
import { unsupported } from './job-options.js';

/** Marks the placeholder. A spread copies the mark, and JSON leaves it out. */
const MISSING = Symbol('missing data');
const CAUSE = 'The job has finished, and was too large to keep.';

interface ShownJob {
  readonly queueName: string;
}

export function showMissingData(job: ShownJob): void {
  const warning =
    `The data of a job of the queue "${job.queueName}" is not available, so job.data is empty. ${CAUSE} ` +
    'Read the data in the processor, or store it elsewhere.';
  showPlaceholder(job, 'data', { [MISSING]: true }, warning);
}

/** No waiting job of a broker can show its data. A program that searches those jobs must learn that at its first try. */
export function rejectReadOfData(job: ShownJob): void {
  const get = (): never => {
    throw unsupported(
      'Reading the data of this job',
      'It waits in a broker or an outbox. Read the data in the processor.',
    );
  };
  Object.defineProperty(job, 'data', { enumerable: false, get });
}

export function showMissingResult(job: ShownJob): void {
  const warning =
    `The result of a job of the queue "${job.queueName}" was too large or too deeply nested to keep, so ` +
    'job.returnvalue is null. Store the result elsewhere and return a reference.';
  showPlaceholder(job, 'returnvalue', null, warning);
}

/** Keeps a job from running with the placeholder, or with a changed copy of it. */
export function assertNotMissing(data: unknown): void {
  if (typeof data !== 'object' || data === null || !(MISSING in data)) return;
  throw new InvalidQueueArgumentException(
    `The data of this job is not available, so it cannot be retried, copied or edited. ${CAUSE} ` +
      'Pass the whole data to updateData() or add().',
  );
}

/** Only a program that reads the field gets the warning. */
function showPlaceholder(job: ShownJob, field: string, placeholder: unknown, warning: string): void {
  Object.defineProperty(job, field, {
    get(): unknown {
      warnOnce(warning);
      return placeholder;
    },
    set(value: unknown): void {
      Object.defineProperty(job, field, { value, writable: true });
    },
  });
}
