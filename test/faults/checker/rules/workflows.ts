import { childOf, WORKFLOW_ENDINGS } from '../../app/feature-plan.js';
import type { CallEntry, StepEntry } from '../../history/entries.js';
import { grouped } from '../evidence.js';
import { broken, type FeatureEvidence, type FeatureRule, wasDisturbed, wasHeldUp } from '../feature-runs.js';
import type { Violation } from '../verdict.js';

type Entries = readonly StepEntry[];

const only = (entries: Entries, event: StepEntry['event']) => entries.filter((each) => each.event === event);
const bySteps = (entries: Entries): Entries[] => [...grouped(entries, ({ name }) => name).values()];
const titleOf = ([first]: Entries): string => `step ${first?.name} of ${first?.of}`;

/** Checks the parent and the child of every workflow that was accepted or started. */
export const workflows: FeatureRule = (evidence) => {
  const entries = evidence.entries.filter((entry) => entry.kind === 'step');
  return evidence.calls.flatMap((push) => {
    if (push.workflow === undefined) return [];
    const parent = entries.filter(({ of }) => of === push.of);
    const child = entries.filter(({ of }) => of === childOf(push.of));
    const steps = [...bySteps(parent), ...bySteps(child)];
    const planned = WORKFLOW_ENDINGS[push.workflow];
    return [
      ...endsAsPlanned(evidence, push, parent[0]?.id ?? push.returned, planned.parent),
      ...endsAsPlanned(evidence, push, child[0]?.id, planned.child),
      ...steps.flatMap((step) => [...staysFinished(evidence, step), ...undoneIfOwed(evidence, step)]),
      ...undoneInReverse(steps),
    ];
  });
};

function endsAsPlanned(
  evidence: FeatureEvidence,
  push: CallEntry,
  id: unknown,
  planned: string,
): Violation[] {
  if (typeof id !== 'string') return [];
  const state = evidence.state.jobs[id]?.state ?? 'unknown';
  const text = `job ${id} of ${push.of} is ${state}`;
  if (!['succeeded', 'failed', 'cancelled'].includes(state))
    return [broken('status-unfinished', text, [push])];
  const cancels = evidence.calls.filter(({ call, of }) => call === 'cancel' && of === push.of);
  if (state === 'cancelled' && cancels.some(({ returned }) => returned !== false)) return [];
  const expected = cancels.some((each) => each.id === id && each.returned === true) ? 'cancelled' : planned;
  return state === expected ? [] : [broken('status-wrong', `${text}, not ${expected}`, [push, ...cancels])];
}

/** A step has one idempotency key. Once the handler has received its value, it keeps that value and does not start again. */
function staysFinished(evidence: FeatureEvidence, step: Entries): Violation[] {
  const starts = only(step, 'started');
  if (starts.some(({ key }) => key !== starts[0]?.key))
    return [broken('step-key-changed', `${titleOf(step)} had several idempotency keys`, step)];
  const [first, ...replays] = only(step, 'received');
  if (first === undefined) return [];
  const isRepeated =
    replays.some(({ value }) => value !== first.value) ||
    starts.some((start) => start.atUs > first.atUs && !wasHeldUp(evidence, start, first.atUs));
  return isRepeated ? [broken('step-repeated', `${titleOf(step)} ran after it had finished`, step)] : [];
}

/** The finished steps of a failed or cancelled job are undone with their values, and no other step is. */
function undoneIfOwed(evidence: FeatureEvidence, step: Entries): Violation[] {
  const state = evidence.state.jobs[step[0]?.id ?? '']?.state;
  const [received, returned] = [only(step, 'received'), only(step, 'returned')];
  const undos = only(step, 'undo-started');
  if (state === 'succeeded' && undos.length > 0)
    return [broken('undo-extra', `${titleOf(step)} was undone, but its job succeeded`, step)];
  const values = (received.length > 0 ? received : returned).map(({ value }) => value);
  if (undos.some(({ value }) => !values.includes(value)))
    return [broken('undo-value', `${titleOf(step)} was undone without its value`, step)];
  if ((state !== 'failed' && state !== 'cancelled') || only(step, 'undone').length > 0) return [];
  // A fault can keep a worker from storing the value of a step that has returned.
  const leaseUs = evidence.facts.leaseSeconds * 1_000_000;
  const isStored = (end: StepEntry) =>
    !wasDisturbed(evidence, { ...end, toUs: end.atUs }, end.atUs + leaseUs);
  const isOwed = received.length > 0 || undos.length > 0 || returned.some(isStored);
  return isOwed ? [broken('undo-missing', `${titleOf(step)} was not undone`, step)] : [];
}

/** An undo starts only after those of the later steps have ended. The child's steps count as the latest. */
function undoneInReverse(steps: readonly Entries[]): Violation[] {
  return steps.flatMap((step, index) => {
    const startUs = only(step, 'undo-started')[0]?.atUs ?? Infinity;
    const later = steps.slice(index + 1).find((each) => (only(each, 'undone')[0]?.atUs ?? 0) > startUs);
    if (later === undefined) return [];
    const rule = later[0]?.of === step[0]?.of ? 'undo-order' : 'undo-before-child';
    return [broken(rule, `${titleOf(step)} was undone before ${titleOf(later)}`, [...step, ...later])];
  });
}
