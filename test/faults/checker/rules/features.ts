import { type Evidence, grouped, type Rule } from '../evidence.js';
import {
  broken,
  crowds,
  featureEvidence,
  type FeatureRule,
  hasReturned,
  wasHeldUp,
} from '../feature-runs.js';
import type { Violation } from '../verdict.js';
import { batches } from './batches.js';
import { keys } from './keys.js';
import { statuses, succeedsOnce, withdrawnJobs } from './tracked-jobs.js';
import { workflows } from './workflows.js';

/** The last arguments of a key run, and no run has older arguments than the one before it. */
const debounceOrder: FeatureRule = (evidence) => {
  const pushes = evidence.calls.filter(({ call, error }) => call === 'debounce' && error === undefined);
  return [...new Map(pushes.map((push) => [push.of, push])).values()].flatMap((last) => {
    const runs = evidence.runs.filter(({ of }) => of === last.of);
    const outOfOrder = runs.flatMap((run, index) => {
      const newer = runs.slice(0, index).find(({ step }) => step > run.step);
      if (newer === undefined || wasHeldUp(evidence, run, newer.atUs)) return [];
      return [
        broken('debounce-order', `${run.of} ran push ${run.step} after push ${newer.step}`, [newer, run]),
      ];
    });
    if (runs.some((run) => run.step === last.step && hasReturned(run))) return outOfOrder;
    const text = `the last push of ${last.of} did not run`;
    return [...outOfOrder, broken('debounce-lost', text, [last, ...runs.slice(-2)])];
  });
};

/** The jobs of a debounce key, or of a schedule with `overlap: 'skip'`, run one at a time. */
const oneAtATime: FeatureRule = (evidence) =>
  (['debounced', 'scheduled'] as const).flatMap((role) => {
    const runs = evidence.runs.filter((run) => run.role === role);
    return [...grouped(runs, ({ of }) => of)].flatMap(([of, own]) =>
      crowds(evidence, own, 1).map((crowd) => broken('overlap', `two jobs of ${of} ran at once`, crowd)),
    );
  });

/** A due time is one job. That job is tracked, so it succeeds once. */
const dueTimes: FeatureRule = ({ runs }) => {
  const scheduled = runs.filter(({ role }) => role === 'scheduled');
  return [...grouped(scheduled, ({ step }) => step)]
    .filter(([, own]) => own.some(({ id }) => id !== own[0]?.id))
    .map(([dueAt, own]) => broken('fired-twice', `the due time ${dueAt} ran as several jobs`, own));
};

const concurrencyLimit: FeatureRule = (evidence) => {
  const limit = evidence.facts.features?.limit ?? Infinity;
  return crowds(evidence, evidence.runs, limit).map((crowd) =>
    broken('limit-exceeded', `${crowd.length} jobs ran at once, but the limit is ${limit}`, crowd),
  );
};

/** No timer, journal or job of the outbox is left. */
const nothingLeft: FeatureRule = ({ state: { timers, outboxJobs } }) => [
  ...(timers.length === 0 ? [] : [broken('timer-left', `timers are left: ${timers.join(', ')}`, [])]),
  ...(outboxJobs === 0 ? [] : [broken('outbox-left', `${outboxJobs} jobs are left in the outbox`, [])]),
];

/** Without this rule, a run in which a feature did nothing would pass. */
const allUsed: FeatureRule = ({ runs }) =>
  (['tracked', 'debounced', 'keyed', 'first-step', 'scheduled', 'member', 'onFinish'] as const)
    .filter((role) => !runs.some((run) => run.role === role))
    .map((role) => invalid('feature-unused', `no job ran in the role ${role}`));

const undosUsed: FeatureRule = ({ entries }) =>
  entries.some((entry) => entry.kind === 'step' && entry.event === 'undone')
    ? []
    : [invalid('feature-unused', 'no step was undone')];

const RULES: readonly FeatureRule[] = [
  allUsed,
  undosUsed,
  statuses,
  succeedsOnce,
  withdrawnJobs,
  batches,
  keys,
  workflows,
  debounceOrder,
  oneAtATime,
  dueTimes,
  concurrencyLimit,
  nothingLeft,
];

/** The violations that workers can still fix by running on. */
const UNFINISHED: ReadonlySet<string> = new Set([
  'not-drained',
  'status-unfinished',
  'batch-unfinished',
  'callback-missing',
  'key-lost',
  'key-stranded',
  'undo-missing',
  'timer-left',
  'outbox-left',
]);

/** The promises of the features, if the run had them on. */
export const features: Rule = (evidence) => {
  const state = evidence.facts.features?.state;
  if (state === undefined) return [];
  if (state === null) return [invalid('not-drained', 'the state store could not be read')];
  const found = featureEvidence(evidence, state);
  return RULES.flatMap((rule) => rule(found));
};

export function featuresAreDone(evidence: Evidence): boolean {
  return !features(evidence).some(({ rule }) => UNFINISHED.has(rule));
}

function invalid(rule: string, text: string): Violation {
  return { rule, promise: 'run', text, lines: [] };
}
