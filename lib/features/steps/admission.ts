// Decides whether a message may ask for the claim on its job. An outdated message is acked without running, and a job whose
// class has gained steps is replaced by a copy that has them.
import { InvalidStepException, type JobBody, marksOf, QueuedJob } from '../../contract/index.js';
import type { HeldDelivery, Verdict } from '../../queue/index.js';
import { MAX_TEMPLATE_BYTES } from '../../state/index.js';
import { hasMovedBefore, isStaleDelivery, KNOWN_STATUS, SHORT_RETRY_MS } from '../tracking/index.js';
import { stageOfChild } from './child-outcome.js';
import { hasStopped, type RunView, wasForgotten } from './run-record.js';
import type { SessionParts } from './session.js';
import type { Steps } from './steps.js';
import { OUTDATED, park, STEPS_DELIVERY } from './verdicts.js';

export const CONVERTED = 'The job was pushed without steps, and continues with them.';

/** Returns a verdict if the message must not run. A job that has nothing to do with steps costs no promise. */
export function admit(
  { steps, outages }: SessionParts,
  delivery: HeldDelivery,
): Promise<Verdict | undefined> | undefined {
  const { job, definition, isCompleted } = delivery;
  if (job.body.parent !== undefined) STEPS_DELIVERY.set(delivery, {});
  const isPlain = job.body.steps === undefined && (definition?.steps === undefined || isCompleted);
  if (isPlain && !mayBeLateChild(delivery) && !mayHaveGainedSteps(steps, delivery)) return undefined;
  const attempt = () =>
    isPlain ? admitPlain(steps, delivery) : admitWithSteps(steps, delivery, definition?.steps);
  return outages.retry(delivery, SHORT_RETRY_MS, attempt).catch((error: unknown) => outages.requeue(error));
}

function mayBeLateChild({ job }: HeldDelivery): boolean {
  return job.body.parent !== undefined && job.attempts !== 1;
}

/**
 * A new message saves the read. If its job has gained steps, it gets no claim and is requeued, which raises its serial. That
 * happens once, or twice on RabbitMQ, where the first delivery has the serial 0.
 */
function mayHaveGainedSteps({ tracker }: Steps, { job, isCompleted }: HeldDelivery): boolean {
  const isUnclaimed = job.body.track !== undefined && job.claim === undefined && !job.isLazy;
  return isUnclaimed && hasMovedBefore(job.header) && !isCompleted && tracker.connection.hasStateStore;
}

/** Neither the message nor this worker's class has steps, but a worker of another version may have converted the job. */
async function admitPlain(steps: Steps, delivery: HeldDelivery): Promise<Verdict | undefined> {
  if (mayHaveGainedSteps(steps, delivery)) {
    const status = await steps.tracker.records.read(delivery.job.id);
    const deadlineSeconds = status.value?.stepsSeconds;
    if (deadlineSeconds !== undefined) return admitWithSteps(steps, delivery, { deadlineSeconds });
    if (status.value?.state === 'waiting') KNOWN_STATUS.set(delivery, status);
  }
  return mayBeLateChild(delivery) && (await isLateChild(steps, delivery.job)) ? park(OUTDATED) : undefined;
}

/** A claim would give a new status to a child that has ended for good and left the history. */
async function isLateChild({ children, tracker }: Steps, { id }: QueuedJob): Promise<boolean> {
  const { value: outcome } = await children.outcomes.read(id);
  const stage = outcome && stageOfChild(outcome);
  if (stage !== 'succeeded' && stage !== 'retired') return false;
  return (await tracker.records.readKept(id)).value === null;
}

/** `options` are those of the job's class. */
async function admitWithSteps(
  steps: Steps,
  delivery: HeldDelivery,
  options: JobBody['steps'],
): Promise<Verdict | undefined> {
  const { job } = delivery;
  // A woken job has pages, so they must be read in one snapshot with its status. See `isStillCurrent()`.
  const canReadEarly =
    job.body.steps?.wake === undefined || steps.tracker.records.client.commits.backend !== null;
  const cached = steps.journals.take(job.id);
  const [view, earlyJournal] = await Promise.all([
    runOfMessage(steps, delivery),
    canReadEarly && job.attempts === 1 ? steps.parking.readJournal(job.id, 0, cached) : undefined,
  ]);
  if (view === null) {
    await passKeyOn(steps, job);
    return park(OUTDATED);
  }
  // On SQS, or if the job is not tracked yet, nothing else tells the delivery of a frozen worker from a retry.
  const hasEnded = hasStopped(view.value) || wasForgotten(view);
  if (hasEnded && isStaleDelivery(delivery))
    return { action: 'requeue', error: new Error('Its lease has ended.'), delaySeconds: 0 };
  if (job.body.steps === undefined && options !== undefined) return convert(steps, delivery, options, view);
  STEPS_DELIVERY.set(delivery, { view, earlyJournal, isCached: cached !== undefined });
  return undefined;
}

/** Returns null if the message is outdated. The status of a woken job is read in the same request, which saves one for its claim. */
async function runOfMessage(steps: Steps, delivery: HeldDelivery): Promise<RunView | null> {
  const { job } = delivery;
  const [view, status] = await Promise.all([
    steps.parking.admit(job),
    job.body.steps?.wake ? steps.tracker.records.read(job.id) : undefined,
  ]);
  if (status?.value?.state === 'waiting') KNOWN_STATUS.set(delivery, status);
  if (view === null) return null;
  const mayBeLate = job.body.parent !== undefined && status?.value === null && marksOf(job.header).isWakeUp;
  return mayBeLate && (await isLateChild(steps, job)) ? null : view;
}

/** Replaces a job that was pushed before its class had steps by a copy that has them. */
async function convert(
  steps: Steps,
  delivery: HeldDelivery,
  options: NonNullable<JobBody['steps']>,
  view: RunView,
): Promise<Verdict | undefined> {
  const { job } = delivery;
  const { queue, header, body } = job;
  if (Buffer.byteLength(JSON.stringify(body)) > MAX_TEMPLATE_BYTES) {
    const error = new InvalidStepException(
      `Job ${job.class} has steps, but has more than ${MAX_TEMPLATE_BYTES} bytes. Push it again with a reference to its data.`,
    );
    return { action: 'fail', cause: 'fatal', error };
  }
  const track = { ...body.track, isTemporary: undefined };
  const copy = { ...body, steps: options, track, key: header.uniqueKey ?? body.key };
  if (body.track === undefined) {
    // Whoever removes this message would not look for a status, so the copy takes over first.
    const deadlineAt = view.now + Math.ceil(options.deadlineSeconds * 1_000);
    await steps.parking.park({ queue, header, body: copy }, deadlineAt, { latestRun: view });
    await passKeyOn(steps, job);
    return park(CONVERTED);
  }
  delivery.job = Object.assign(new QueuedJob({ ...job, body: copy, lost: job.lost ?? undefined }), {
    claim: job.claim,
  });
  STEPS_DELIVERY.set(delivery, { view, isConverted: true });
  return undefined;
}

/** The ack of an untracked message frees its key, so the copy with steps must have it by then. */
async function passKeyOn({ parking, tracker }: Steps, { id, header, body }: QueuedJob): Promise<void> {
  if (header.uniqueKey === null || body.track !== undefined) return;
  const copy = (await parking.records.read(id)).value?.job;
  if (copy !== undefined) await tracker.connection.keys?.keepFor(copy);
}
