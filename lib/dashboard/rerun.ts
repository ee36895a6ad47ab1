// "Run again" pushes a copy of a job that has succeeded or was cancelled. A failed job has "Retry" instead.
import { bullMqIdOf, checkCopy, COPY_WITHOUT_CLASS, type ExplainedJob } from '../api/index.js';
import {
  InvalidQueueArgumentException,
  JobReconstructionException,
  MissingEncryptionKeyException,
  RerunRejectedException,
  UnknownJobException,
} from '../contract/index.js';
import { Tracker } from '../features/tracking/index.js';
import { errorText } from '../queue/index.js';
import { notes } from './components.js';
import type { Content } from './html.js';
import type { Site } from './site.js';
import { type Change, Rejection, type Visit } from './visit.js';

const OBSTACLES = [
  InvalidQueueArgumentException,
  JobReconstructionException,
  MissingEncryptionKeyException,
  RerunRejectedException,
  UnknownJobException,
];

const NO_ARGUMENTS =
  'A job needs `track: { args: true }` to keep its arguments, and this one has none stored.';

/** Throws any error that says nothing about the job. */
function obstacleIn(error: unknown): string {
  if (!OBSTACLES.some((type) => error instanceof type)) throw error;
  return errorText(error).message.replace(/^rerun\(\): job [\w.:-]+/, 'This job');
}

/** Returns null for a job in another state. */
async function finishedRecord({ connection }: Site, id: string) {
  const record = connection.hasStateStore ? (await connection.feature(Tracker).records.find(id)).value : null;
  return record?.state === 'succeeded' || record?.state === 'cancelled' ? record : null;
}

/** Whether the page of a job has the button. If the job cannot be copied, `note` says why. */
export async function rerunOffer(
  visit: Visit,
  job: ExplainedJob,
): Promise<{ readonly isPossible?: true; readonly note?: Content }> {
  const { site } = visit;
  const { id, queue, state } = job;
  if ((state !== 'succeeded' && state !== 'cancelled') || bullMqIdOf(job) !== null) return {};
  if (!(await visit.may('rerun', site, queue))) return {};
  const answer = await visit.read(site, ['rerun', id], async () => {
    const record = await finishedRecord(site, id);
    // A cancelled job gets its arguments when it has left its queue.
    if (record === null || record.isQueued) return null;
    if (record.args === undefined) return NO_ARGUMENTS;
    return checkCopy(site.connection, id, record).then(() => true as const, obstacleIn);
  });
  if (answer === true) return { isPossible: true };
  return { note: answer && notes([`"Run again" is not available. ${answer}`]) };
}

export async function rerunChange(visit: Visit): Promise<Change> {
  const { site } = visit;
  const id = visit.required('id');
  const record = await finishedRecord(site, id);
  if (record === null)
    throw new Rejection(
      404,
      'No job with this id has succeeded or was cancelled, or its retention has ended.',
    );
  const { queue, name } = record;
  let runs = id;
  return {
    queues: [queue],
    caveat: site.connection.registry?.().find(name) ? null : COPY_WITHOUT_CLASS,
    question: async () =>
      `Push a copy of this ${name} job, with the same arguments? Its work is done again from the start. The copy has no batch, parent or chain.`,
    async run() {
      runs = await site.admin.rerun(id, { queue }).catch((error: unknown) => {
        throw new Rejection(409, obstacleIn(error));
      });
      return `A copy of the job was pushed. Its id is ${runs}.`;
    },
    next: () => ({ page: 'job', connection: site.name, queue, id: runs }),
  };
}
