import { type CallEntry, KEYED_CALLS } from '../../history/entries.js';
import { grouped } from '../evidence.js';
import {
  broken,
  crowds,
  type FeatureEvidence,
  type FeatureRule,
  hasReturned,
  wasHeldUp,
} from '../feature-runs.js';

/** Each rule gets only the pushes and runs of one key. Those pushes were made one after another. */
export const keys: FeatureRule = (evidence) => {
  const pushes = evidence.calls.filter(({ call }) => KEYED_CALLS.some((each) => each === call));
  return [...grouped(pushes, ({ of }) => of)].flatMap(([key, calls]) => {
    const own = { ...evidence, calls, runs: evidence.runs.filter(({ of }) => of === key) };
    return [oneAtATime, inOrder, acceptedPushes, duplicates, freed].flatMap((rule) => rule(own));
  });
};

const oneAtATime: FeatureRule = (evidence) =>
  crowds(evidence, evidence.runs, 1).map((crowd) =>
    broken('overlap', `two jobs of ${crowd[0]?.of} ran at once`, crowd),
  );

/** This also finds a job that runs between two steps of another. */
const inOrder: FeatureRule = (evidence) =>
  evidence.runs.flatMap((run, index) => {
    const newer = evidence.runs.slice(0, index).find(({ step }) => step > run.step);
    if (newer === undefined || wasHeldUp(evidence, run, newer.atUs)) return [];
    // A push that threw can reach the server after later ones, and find the key free.
    if (evidence.calls.some(({ call, step, error }) => step === run.step && error && call !== 'replace'))
      return [];
    return [broken('key-order', `${run.of} ran push ${run.step} after push ${newer.step}`, [newer, run])];
  });

/** The job whose id a push returned runs to its end, unless it is replaced. */
const acceptedPushes: FeatureRule = (evidence) =>
  evidence.calls.flatMap((push) => {
    if (typeof push.returned !== 'string') return [];
    const runs = evidence.runs.filter(({ id }) => id === push.returned);
    const state = evidence.state.jobs[push.returned]?.state;
    const text = `the job of push ${push.step} of ${push.of}`;
    if (state === 'waiting' || state === 'running')
      return [broken('key-stranded', `${text} is ${state}`, [push, ...runs])];
    const hasRun = state !== 'cancelled' && runs.some((run) => run.role !== 'first-step' && hasReturned(run));
    return hasRun || mayBeReplaced(evidence, push)
      ? []
      : [broken('key-lost', `${text} did not run`, [push, ...runs])];
  });

/** A replacement that threw can take effect after a later push has joined the old job. */
function mayBeReplaced({ calls }: FeatureEvidence, push: CallEntry): boolean {
  return calls.some(
    ({ call, error }, index) =>
      call === 'replace' && (index > calls.indexOf(push) || (error !== undefined && push.call === 'join')),
  );
}

/** A push that was dropped, or that joined another job, stores nothing. */
const duplicates: FeatureRule = ({ calls, runs }) =>
  runs.flatMap((run) => {
    const push = calls.find(({ step }) => step === run.step);
    if (push?.returned === undefined || push.returned === run.id) return [];
    return [broken('duplicate-ran', `push ${run.step} of ${run.of} was a duplicate, but ran`, [push, run])];
  });

/** In the end, the pusher repeats a `drop` until the key is free. */
const freed: FeatureRule = ({ calls }) =>
  calls
    .slice(-1)
    .filter(({ returned }) => returned === false)
    .map((last) => broken('key-stranded', `${last.of} was never freed`, [last]));
