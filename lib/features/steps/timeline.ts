import type { StepStatus, StepTimeline } from '../../contract/index.js';
import type { Keyring } from '../../encryption/index.js';
import { formatWhen } from '../../internal/format.js';
import { claimLeftMs, isFinished, isUndoing, type StatusView } from '../tracking/index.js';
import { withPlainShown } from './encrypted-steps.js';
import type { Journal } from './journal.js';
import { hasStopped, openSignals, type Run } from './run-record.js';
import { type ShownStep, stepKeyOf } from './stored-step.js';

/** A status must also have room for a result and for arguments. */
const MAX_KEPT_BYTES = 160 * 1_024;

export function shownOf(step: ShownStep): ShownStep {
  const { name, type, state, startedAt, finishedAt, attempts, until, signals, child, shown, error } = step;
  const { encryptedShown } = step;
  return {
    name,
    type,
    state,
    startedAt,
    finishedAt,
    attempts,
    until,
    signals,
    child,
    shown,
    encryptedShown,
    error,
  };
}

/** What the status keeps when the journal is deleted. A long timeline loses its values, and then its first steps. */
export function keptTimeline(journal: Journal): ShownStep[] {
  let steps = [...journal.steps.values()].map(shownOf);
  const fits = (): boolean => Buffer.byteLength(JSON.stringify(steps)) <= MAX_KEPT_BYTES;
  if (fits()) return steps;
  steps = steps.map((step) => ({ ...step, shown: undefined, encryptedShown: undefined }));
  while (!fits()) steps = steps.slice(Math.ceil(steps.length / 10));
  return steps;
}

export function stepStatusOf(step: ShownStep, isAbandoned = false): StepStatus {
  const { name, type, state, attempts = 0, signals = [], finishedAt, until } = step;
  return {
    name,
    type,
    state: isAbandoned && state === 'waiting' ? 'abandoned' : state,
    attempts,
    startedAt: new Date(step.startedAt),
    finishedAt: finishedAt === undefined ? null : new Date(finishedAt),
    until: until === undefined ? null : new Date(until),
    signals,
    childId: step.child ?? null,
    value: step.shown,
    error: step.error ?? null,
  };
}

export function timelineOf(
  status: StatusView,
  journal: Journal,
  run: Run | null,
  keyring: Keyring,
): StepTimeline {
  const { value: record } = status;
  const hasEnded = record === null || (isFinished(record.state) && !isUndoing(record));
  const isEnding = isUndoing(record) || (journal.failure !== null && !hasStopped(run));
  const steps = latestSteps(status, journal, isEnding).map((step) =>
    stepStatusOf(withPlainShown(keyring, step), hasEnded || (isEnding && step.type !== 'undo')),
  );
  const owed = hasStopped(run) ? journal.owed : journal.stuck;
  const mayWait = run?.state === 'parked' || claimLeftMs(status) > 0;
  return {
    steps,
    waitingFor: steps.filter(({ state }) => mayWait && state === 'waiting'),
    signals: openSignals(run, journal.takenSignals).map(({ name, at }) => ({ name, sentAt: new Date(at) })),
    isUndoing: isEnding && !hasEnded,
    ...(owed.length > 0 && { owed: owed.map((undo) => stepStatusOf(undo)) }),
    deadline: hasEnded || journal.deadlineAt === null ? null : new Date(journal.deadlineAt),
  };
}

/** A step stores the id of its child before it pushes that child, and its worker can crash in between. */
export async function withoutUnknownChildren(
  timeline: StepTimeline,
  journal: Journal,
  hasStatus: (id: string) => Promise<boolean>,
): Promise<StepTimeline> {
  const unknown = new Set<StepStatus>();
  const check = async (step: StepStatus): Promise<void> => {
    const { name, childId, finishedAt } = step;
    if (childId === null || finishedAt !== null || journal.steps.get(name)?.isPushed) return;
    if (!(await hasStatus(childId))) unknown.add(step);
  };
  await Promise.all(timeline.steps.map(check));
  const shown = (step: StepStatus): StepStatus => (unknown.has(step) ? { ...step, childId: null } : step);
  return { ...timeline, steps: timeline.steps.map(shown), waitingFor: timeline.waitingFor.map(shown) };
}

/** The stored steps, updated by those that the job's worker reports as running, and by the undos that are stuck. */
function latestSteps(status: StatusView, journal: Journal, isEnding: boolean): ShownStep[] {
  const { value: record } = status;
  const stored = (record?.timeline as ShownStep[] | undefined) ?? [...journal.steps.values()];
  const isAtWork = record?.state === 'running' && !isEnding;
  // A step with an undo stores its start.
  const hasStarted = (step: ShownStep): boolean =>
    step.state === 'waiting' && !step.until && journal.uncertain.has(stepKeyOf(step));
  const byKey = new Map<string, ShownStep>(
    stored.map((step) => [
      stepKeyOf(step),
      isAtWork && hasStarted(step) ? { ...step, state: 'running' } : step,
    ]),
  );
  const reported = claimLeftMs(status) > 0 ? ((record?.runningSteps ?? []) as ShownStep[]) : [];
  for (const step of reported)
    if (byKey.get(stepKeyOf(step))?.finishedAt === undefined) byKey.set(stepKeyOf(step), step);
  for (const undo of journal.stuck) byKey.set(stepKeyOf(undo), undo);
  return [...byKey.values()];
}

/** Says what a step waits for, as a sentence for an operator. */
export function describeWait({ name, type, until, signals, childId, attempts }: StepStatus): string {
  const step = `The ${type === 'undo' ? 'undo of the ' : ''}step "${name}"`;
  const time = until === null ? '' : ` (${type === 'signal' ? 'timeout' : 'due'} ${formatWhen(until)})`;
  if (type === 'sleep') return `${step} sleeps${time}.`;
  if (type === 'job') return childId ? `${step} waits for the job ${childId}.` : `${step} pushes its job.`;
  if (type === 'signal') return `${step} waits for the signal "${signals.join('" or "')}"${time}.`;
  return `${step} waits for attempt ${attempts + 1}${time}.`;
}
