import { setDeadline } from '../../internal/deadline.js';
import { sleep } from '../../internal/time.js';
import { ignoreOutage } from '../../queue/index.js';
import type { QueueBase } from '../classes/queue-base.js';
import { QueueEvents, tooLarge } from '../classes/queue-events.js';
import { oneJob } from '../connection/calls.js';
import type { QueueBinding } from '../connection/queue-binding.js';
import { missingJob } from '../names/errors.js';
import type { Outcome } from '../running/event-pages.js';
import { qualifiedId } from './add-jobs.js';
import { findJob } from './find-jobs.js';
import { unsupported } from './job-options.js';

/** How long the outcome of a job that is gone may take to arrive. */
const ARRIVAL_MS = 2_000;
/** The job is looked up again this often, in case its outcome was lost in a crash. */
const CHECK_MS = 30_000;

export async function waitForJob(
  queue: QueueBase,
  { id = '', name }: { readonly id?: string | undefined; readonly name: string },
  events: object,
  ttl?: number,
): Promise<unknown> {
  if (!(events instanceof QueueEvents))
    throw unsupported(
      'Another class of QueueEvents',
      "Import QueueEvents from '@kinetis/nestjs-queue/bullmq'.",
    );
  const done = new AbortController();
  const { signal } = done;
  const lookUp = async (): Promise<Outcome> => {
    // An earlier retry of the job comes first. The queue may be closed already.
    const own = await queue.withStore((binding) => binding, oneJob(id, 'read')).catch(() => undefined);
    own?.connection.transactions?.assertCommitted('waitUntilFinished()', qualifiedId(own, id));
    await events.waitUntilReady();
    const ending = AbortSignal.any([signal, events.closeController.signal]);
    do {
      const outcome = await events.useBinding((binding) => storedOutcome(binding, id)).catch(ignoreOutage);
      const known = outcome === 'gone' ? events.recent.findLast((each) => each[1] === id) : outcome;
      // A jobId may be in use again, and the later outcome may be on its way.
      if (outcome === 'gone') await sleep(known ? ARRIVAL_MS / 4 : ARRIVAL_MS, ending);
      if (known) return known;
      if (outcome === 'gone') throw missingJob(`${queue.qualifiedName}:${id}`, 'isFinished');
    } while (await sleep(CHECK_MS, ending));
    // As in BullMQ, a wait that is abandoned at shutdown causes no unhandled rejection.
    return new Promise(() => undefined);
  };
  const [state, , text] = await new Promise<Outcome>((resolve, reject) => {
    const timeout = `Job wait ${name} timed out before finishing, no finish notification arrived after ${ttl}ms (id=${id})`;
    if (ttl)
      signal.addEventListener(
        'abort',
        setDeadline(ttl, () => reject(new Error(timeout))),
      );
    const since = Date.now();
    const hear = (outcome: Outcome): void => {
      if ((outcome[4] ?? 0) > since) resolve(outcome);
      else
        void confirmed(events, outcome, signal).then(
          (each) => each && resolve(each),
          () => undefined,
        );
    };
    events.addListener(`outcome:${id}`, hear);
    signal.addEventListener('abort', () => events.off(`outcome:${id}`, hear));
    lookUp().then(resolve, reject);
  }).finally(() => done.abort());
  if (text === null) throw tooLarge(id);
  if (state === 'failed') throw new Error(text);
  return JSON.parse(text);
}

/** An outcome from before the wait may be that of an earlier run, if the job was retried or its id is in use again. */
async function confirmed(
  events: QueueEvents,
  outcome: Outcome,
  signal: AbortSignal,
): Promise<Outcome | undefined> {
  const stored = await events.useBinding((binding) => storedOutcome(binding, outcome[1]));
  if (stored !== 'gone') return stored;
  await sleep(ARRIVAL_MS / 4, signal);
  return outcome;
}

async function storedOutcome(binding: QueueBinding, id: string): Promise<Outcome | 'gone' | undefined> {
  const entry = await findJob(binding, id);
  if (entry === null) return 'gone';
  const record = entry.status?.value;
  if (entry.state === 'failed') return ['failed', id, (entry.failure ?? record?.error)?.message ?? '', null];
  if (entry.state !== 'completed') return undefined;
  return ['completed', id, record?.error ? null : JSON.stringify(record?.result ?? null), null];
}
