import { AsyncLocalStorage } from 'node:async_hooks';
import { setImmediate as nextEventLoopTurn } from 'node:timers/promises';
import {
  DeferJobException,
  InvalidStepException,
  type StoredBackoff,
  type StoredResult,
  UnserializableResultException,
} from '../../contract/index.js';
import { decryptResult } from '../../encryption/index.js';
import {
  DEFAULT_BACKOFF,
  generatorError,
  hasObservable,
  isGenerator,
  lastValueOf,
  LONGEST_STEPS_SECONDS,
  type StepContext,
} from '../../jobs/index.js';
import { awaitsKey, PROGRESS_AT, RETRIED_STEPS, type RunningStep, storedResult } from '../../queue/index.js';
import { checkedDelay, delayAfter, readable } from '../../worker/delivery/verdict.js';
import { dataFieldsOf } from './data-fields.js';
import { PURPOSES } from './encrypted-steps.js';
import type { RetryGate } from './retry-gate.js';
import type { Runner } from './runner.js';
import { Interruption, type Session } from './session.js';
import {
  failed,
  HIDDEN,
  smallValue,
  stepKeyOf,
  shownMessageOf,
  type StoredStep,
  succeeded,
  valueOf,
} from './stored-step.js';
import { shownOf } from './timeline.js';

/** A run record has room for 100 cursors of the first size, and ciphertext is a third larger. */
const MAX_CURSOR_BYTES = { plain: 1_024, encrypted: 700 };
const MAX_ENTRIES = 10_000;
const CALLS_PER_YIELD = 20;
const LONGEST_BACKOFF_SECONDS = { run: LONGEST_STEPS_SECONDS, undo: 86_400 };

/** The code of a `run` or an `undo`. */
export interface Work {
  readonly name: string;
  readonly type: 'run' | 'undo';
  readonly maxAttempts?: number | undefined;
  readonly backoff?: StoredBackoff | undefined;
  readonly hasUndo?: true | undefined;
  readonly sensitive?: boolean | undefined;
  call(step: StepContext): unknown;
}

/** It is disabled while no step runs, because it slows down every promise of the process. */
const inStep = new AsyncLocalStorage<{ readonly session: Session; readonly step: RunningStep }>();
let running = 0;

export function isInStep(session: Session): boolean {
  return inStep.getStore()?.session === session;
}

/** See `HeldDelivery.runningStep`. */
export function runningStep(session: Session, call: string): RunningStep {
  const current = inStep.getStore();
  if (current?.session === session) return current.step;
  throw new InvalidStepException(
    `${call} works only inside a step in a job with steps, because each replay would repeat it. Move it into steps.run().`,
  );
}

/** Makes the remaining attempts of a step, and stores the outcome of each. */
export async function makeAttempts(
  session: Session,
  runner: Runner,
  gate: RetryGate,
  work: Work,
  stored?: StoredStep,
): Promise<StoredStep> {
  let step: StoredStep = stored ?? {
    name: work.name,
    type: work.type,
    state: 'waiting',
    startedAt: session.now,
    after: session.journal.lastPlace,
  };
  let hasJustFailed = false;
  for (let call = 1; step.state === 'waiting'; call += 1) {
    const { until, attempts } = step;
    // A retry without a backoff stays busy. Of the others, the runner first resumes the one that has been due for longest.
    if (until !== undefined && (!hasJustFailed || until > session.view.now))
      await runner.wait(step, () => (until <= session.view.now ? { finishedAt: until } : undefined));
    await session.assertClaim();
    assertMayWork(session, runner.isOpen);
    if (until !== undefined) {
      // A store in memory never waits, so a step that polls would block the timers and the I/O that it waits for.
      if (call % CALLS_PER_YIELD === 0) await nextEventLoopTurn();
      await gate.pass(runner, step, until);
      await session.assertClaim();
      // The retry was due before the handler's end, so the time that it took to read the limits must not cancel it.
      assertMayWork(session, !runner.isHalted);
    }
    if (work.type === 'run' && session.journal.length >= MAX_ENTRIES) {
      throw new InvalidStepException(
        `The steps of a job can make ${MAX_ENTRIES} attempts and waits in total. Lower maxAttempts, or defer less often.`,
      );
    }
    const isUncertain = session.journal.uncertain.has(stepKeyOf(step)) || undefined;
    step = { ...step, until: undefined, blockedAt: undefined, isUncertain };
    if (work.hasUndo) await recordStart(session, step);
    const outcome = await attempt(session, runner, work, step);
    const mayWinRace = work.type === 'run' && outcome.state !== 'waiting';
    if (mayWinRace && session.signalWaits.mayHaveRival(outcome)) await runner.yieldToSignals(outcome);
    step = await session.store(outcome);
    hasJustFailed = step.attempts !== attempts;
  }
  return step;
}

/** If the step never reports back, the journal still knows that it may have to be undone. */
async function recordStart(session: Session, step: StoredStep): Promise<void> {
  await session.keepCopy();
  if (!step.isUncertain) await session.append({ ...step, isUncertain: true });
  if (!session.delivery.signal.aborted) return;
  await session.append(step);
  throw new Interruption('The job was asked to stop.');
}

function assertMayWork(session: Session, isOpen: boolean): void {
  const missed = session.missedDeadline();
  if (missed !== null) throw missed;
  if (!isOpen || session.parts.worker.isShuttingDown())
    throw new Interruption('The job stops between its steps.');
}

async function attempt(session: Session, runner: Runner, work: Work, step: StoredStep): Promise<StoredStep> {
  const { delivery, claim } = session;
  const { job } = delivery;
  const { telemetry } = session.parts.steps.tracker.connection;
  const attempts = (step.attempts ?? 0) + 1;
  const span = telemetry.startStep(job, { name: work.name, type: work.type, attempt: attempts });
  const hide = claim.showStep({ ...shownOf(step), state: 'running' });
  let stop: unknown;
  const context = contextOf(session, runner, work, attempts, (error) => (stop = error));
  const name = work.type === 'undo' ? `undo ${work.name}` : work.name;
  const current: RunningStep = { name, isSensitive: work.sensitive === true, hasEnded: false };
  PROGRESS_AT.set(delivery, Date.now());
  running += 1;
  try {
    const run = () => telemetry.within(span, job, () => perform(session, work, context));
    const value = await inStep.run({ session, step: current }, run).finally(() => {
      current.hasEnded = true;
      return current.beforeEnd?.();
    });
    if (stop !== undefined) throw stop;
    const result = storedValue(session, work, value);
    // A replay does not read the results of other jobs again. It finds their secrets by comparing the two copies.
    const outcome = { ...succeeded(result), ...(session.secrets.hasReceived && { value: result }) };
    telemetry.endStep(span, job, undefined);
    const hidden = work.sensitive && HIDDEN;
    return { ...step, ...outcome, ...hidden, attempts, finishedAt: session.now, hasUndo: work.hasUndo };
  } catch (thrown) {
    const error = readable(thrown);
    telemetry.endStep(
      span,
      job,
      stop !== undefined || error instanceof DeferJobException ? undefined : error,
    );
    if (stop !== undefined || error instanceof InvalidStepException || awaitsKey(delivery, error))
      throw stop ?? error;
    // The worker asked the step to end, so the error says nothing about the step.
    if (delivery.signal.aborted || delivery.interruption)
      throw new Interruption('The job was asked to stop.');
    const asking =
      error instanceof DeferJobException ? undefined : session.parts.worker.stopSignal?.hasCaused(error);
    if (asking && (await asking)) throw new Interruption('A stop signal has ended a program of the step.');
    const isUncertain =
      step.isUncertain ?? (error instanceof UnserializableResultException ? work.hasUndo : undefined);
    return await afterError(session, work, { ...step, isUncertain }, error);
  } finally {
    hide();
    if ((running -= 1) === 0) inStep.disable();
  }
}

/** Returns the value to store. An undo has none. */
async function perform({ delivery, parts }: Session, work: Work, context: StepContext): Promise<unknown> {
  let value: unknown = await work.call(context);
  if (isGenerator(value)) throw generatorError(`The function of "${work.name}"`, InvalidStepException);
  if (hasObservable(value)) {
    value = await lastValueOf(value, {
      title: `${work.type === 'run' ? 'A step' : 'An undo'} of job ${delivery.job.class}`,
      signal: context.signal,
      warn: (warning) => parts.worker.log.observableIgnored(warning),
    });
  }
  return work.type === 'run' ? value : undefined;
}

/** Throws `UnserializableResultException` if not even the value's data fields can be stored. */
function storedValue(
  { delivery: { job }, parts, secrets }: Session,
  work: Work,
  value: unknown,
): StoredResult {
  const subject = `${job.class} (step "${work.name}")`;
  try {
    return storedResult(subject, value, secrets);
  } catch {
    const stored = storedResult(subject, dataFieldsOf(value), secrets);
    // The names of the steps in a loop differ, so the warning counts for the whole class.
    parts.steps.tracker.connection.warnOnce(
      `Job ${subject} returned a value that is not plain data, such as a driver's result. The handler gets a copy of its ` +
        'data fields, without methods. Return only the fields that you need, or nothing.',
      `data fields of ${job.class}`,
    );
    return stored;
  }
}

function contextOf(
  session: Session,
  runner: Runner,
  work: Work,
  number: number,
  onStop: (error: unknown) => void,
): StepContext {
  const { job, signal } = session.delivery;
  const idempotencyKey = session.idempotencyKeyOf(work);
  const { keyring, view } = session;
  const maxBytes = keyring.encrypts ? MAX_CURSOR_BYTES.encrypted : MAX_CURSOR_BYTES.plain;
  const store = async (value: unknown): Promise<void> => {
    const cursor = smallValue(value, maxBytes);
    if (cursor === null) {
      throw new InvalidStepException(
        `checkpoint(): the cursor of the step "${work.name}" must be serializable and have at most ${maxBytes} ` +
          'bytes. Pass an id or an offset.',
      );
    }
    await session.storeCursor(idempotencyKey, cursor);
    PROGRESS_AT.set(session.delivery, Date.now());
    assertMayWork(session, runner.isOpen);
  };
  return {
    attempt: number,
    idempotencyKey,
    signal,
    cursor: valueOf(
      job.class,
      decryptResult(keyring, PURPOSES.cursor, view.value?.cursors?.[idempotencyKey] ?? {}),
    ),
    checkpoint(value) {
      const storing = store(value);
      storing.catch(onStop);
      return storing;
    },
  };
}

/** The retry policy of a step. */
async function afterError(
  session: Session,
  work: Work,
  step: StoredStep,
  error: unknown,
): Promise<StoredStep> {
  const { delivery, parts } = session;
  const { log } = parts.worker;
  const isOverdue = work.type === 'undo' && areUndosOverdue(session);
  if (error instanceof DeferJobException && !isOverdue) {
    const { delaySeconds } = checkedDelay(error.seconds, LONGEST_BACKOFF_SECONDS[work.type], error.name);
    noteRetry(session, error);
    return { ...step, until: await timeAfter(session, delaySeconds) };
  }
  const attempts = (step.attempts ?? 0) + 1;
  const outcome = failed(error, session.secrets);
  const fields = { step: work.name, stepAttempt: attempts, error: shownMessageOf(error, session.secrets) };
  if (outcome.isFatal || isOverdue || attempts >= (work.maxAttempts ?? delivery.maxAttempts)) {
    if (work.type === 'undo') log.job('error', 'job.undo-failed', delivery.job, null, fields);
    else log.job('warn', 'job.step-threw', delivery.job, null, fields);
    return { ...step, ...outcome, attempts, finishedAt: session.now };
  }
  const delaySeconds = await backoffSeconds(session, work, attempts, error);
  log.job('warn', 'job.step-threw', delivery.job, null, { ...fields, delaySeconds });
  noteRetry(session, outcome.error);
  const until = delaySeconds > 0 ? await timeAfter(session, delaySeconds) : session.view.now;
  return { ...step, attempts, error: outcome.error, until };
}

/** The undos have run out of time, or of room in the journal. */
function areUndosOverdue({ now, undoDeadlineAt, journal }: Session): boolean {
  return now > undoDeadlineAt || journal.length >= 2 * MAX_ENTRIES;
}

async function backoffSeconds(
  session: Session,
  work: Work,
  attempts: number,
  error: unknown,
): Promise<number> {
  const { job, definition, instance } = session.delivery;
  const { delaySeconds, warning } = await delayAfter(
    work.backoff ?? job.body.backoff ?? definition?.backoff ?? DEFAULT_BACKOFF,
    { attempt: attempts, error, job: instance },
    LONGEST_BACKOFF_SECONDS[work.type],
  );
  if (warning !== null) session.parts.worker.log.job('warn', 'job.backoff-refused', job, null, { warning });
  return delaySeconds;
}

function noteRetry({ delivery }: Session, error: unknown): void {
  RETRIED_STEPS.set(delivery, [...(RETRIED_STEPS.get(delivery) ?? []), error]);
}

async function timeAfter(session: Session, seconds: number): Promise<number> {
  return (await session.refresh()) + Math.ceil(seconds * 1_000);
}
