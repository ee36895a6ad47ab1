// What the readers of a job's output get.
import { broken, type Job, type Ledger, MOMENT_MS, type Piece, type Reading, type Run } from '../ledger.js';
import { DELETED } from '../output.js';
import { redacted } from '../secrets.js';
import { titleOf } from './attempts.js';
import { isOpen } from './jobs.js';

const START = 'the start';

const readingsOf = (ledger: Ledger, job: Job) => ledger.readings.filter((each) => each.job === job);
const lastPositionOf = ({ pieces, after = START }: Reading) => pieces.at(-1)?.position ?? after;
const stepOf = ({ type, step }: Run) => (type === 'undo' ? `undo ${step.name}` : step?.name);
const nameOf = ({ data }: Pick<Piece, 'data'>) => data.match(/^piece \d+ of run \d+/)?.[0];
const isSame = (one: Piece, other: Piece) =>
  (['position', 'data', 'attempt', 'step'] as const).every((field) => one[field] === other[field]);

/** Joins all readings of a job into one list. Each says which piece follows which position. */
function* outputOf(job: Job, readings: Reading[]) {
  const successors = new Map<string, Piece>();
  for (const { after = START, pieces } of readings)
    for (const [index, piece] of pieces.entries()) {
      const known = successors.getOrInsert(pieces[index - 1]?.position ?? after, piece);
      if (!isSame(known, piece))
        yield broken`readers-disagree: Where one reader of ${job} gets ${nameOf(known)}, another gets ${nameOf(piece)}.`;
    }
  const output: Piece[] = [];
  for (let piece = successors.get(START); piece; piece = successors.get(piece.position)) {
    if (output.includes(piece)) {
      yield broken`wrong-piece: The output of ${job} has the position of ${nameOf(piece)} twice.`;
      break;
    }
    output.push(piece);
  }
  return output;
}

/** Each attempt is a prefix of what one run has written, and no run has two. */
function* attemptsAreRuns(job: Job, output: Piece[]) {
  const seen = new Set<Run>();
  for (const [step, pieces] of Map.groupBy(output, (piece) => piece.step)) {
    const fallen = pieces.find(({ attempt }, index) => !(attempt >= (pieces[index - 1]?.attempt ?? 1)));
    if (fallen) yield broken`attempt-fell: In the output of ${job}, the attempt falls at ${nameOf(fallen)}.`;
    for (const [attempt, own] of Map.groupBy(pieces, (piece) => piece.attempt)) {
      const run = job.runs.find((each) => each.pieces?.[0]?.data === own[0].data && stepOf(each) === step);
      const wrong = own.find(({ data }, index) => data !== run?.pieces[index]?.data || seen.has(run));
      if (wrong)
        yield broken`wrong-piece: In attempt ${attempt} of ${job}, ${nameOf(wrong)} is out of place.`;
      seen.add(run);
    }
  }
}

/** The first time at which a reader can have found that its job had ended. */
function endSeenBy({ job, at }: Reading) {
  if (!isOpen(job.stateAt(at) ?? 'waiting')) return at;
  return job.statuses.find((status) => status.at >= at && !isOpen(status.state))?.at ?? Infinity;
}

/** The runs whose results the job had at a time: that of its handler, or one for each step that has succeeded. */
function countedRuns(ledger: Ledger, job: Job, time: number): Run[] {
  if (!job.plan.steps) {
    const { state, result } = job.statuses.findLast(({ at }) => at <= time);
    const counted = job.results.find(({ value }) => state === 'succeeded' && redacted(value) === result);
    return counted?.run ? [counted.run] : [];
  }
  return job.plan.steps.flatMap((step) => {
    const { value, at } = job.stepResults.findLast((each) => each.step === step && each.at <= time) ?? {};
    const run = ledger.runs[value?.run];
    // After its undos, a retry repeats all steps.
    const isRepeated = job.runs.some((each) => each.code === step && each.deliveredAt > at);
    return run && !isRepeated ? [run] : [];
  });
}

/** A reader that has come to the end has everything. */
function* endIsWhole(ledger: Ledger, reading: Reading, output: Piece[]) {
  const { job, endedAt } = reading;
  const seenAt = endSeenBy(reading);
  if (seenAt > endedAt) return yield broken`output-cut: A reader of ${job} ends before the job.`;
  // A deleted job has no output.
  if (reading.pieces.length === 0 && ledger.had(job, /^(forget|flush)$/, 0, endedAt)) return;
  const read = output.slice(0, output.findIndex(({ position }) => position === lastPositionOf(reading)) + 1);
  const missed = output.slice(read.length).find(({ at }) => at < seenAt);
  if (missed) yield broken`output-cut: A reader of ${job} ends before ${nameOf(missed)}, which another has.`;
  for (const run of countedRuns(ledger, job, seenAt).filter(({ pieces }) => pieces)) {
    const last = read.findLast(({ step }) => step === stepOf(run));
    if (last?.data !== run.pieces.at(-1).data)
      yield broken`output-cut: ${titleOf(run)} of ${job} has succeeded with ${nameOf(run.pieces.at(-1))}, but its output ends with ${last ? nameOf(last) : 'nothing'}.`;
  }
}

function mayBeDeleted(ledger: Ledger, { job, at, endedAt }: Reading) {
  return (
    Math.min(job.storedAt, job.push.endedAt) >= at ||
    ledger.mayBeDropped(job, endedAt) ||
    ledger.had(job, /^(forget|flush)$/, 0, endedAt)
  );
}

export function* outputIsTrue(ledger: Ledger) {
  for (const job of new Set(ledger.readings.map((each) => each.job))) {
    // Exception: a second message of a deleted job runs it again, with a new output.
    if (job.tags.has('copy') && (ledger.had(job, /^forget$/) || ledger.mayBeUnrecognized(job))) continue;
    const readings = readingsOf(ledger, job);
    const output = yield* outputOf(job, readings);
    yield* attemptsAreRuns(job, output);
    for (const reading of readings)
      if (reading.end === 'ended') yield* endIsWhole(ledger, reading, output);
      else if (DELETED.includes(reading.end) && !mayBeDeleted(ledger, reading))
        yield broken`output-cut: A reader of ${job} gets an ${reading.end}, although nothing has deleted the job.`;
  }
}

/** Without faults, a reader gets each piece at once, also those of an attempt that fails, and ends with its job. */
export function* outputIsPrompt(ledger: Ledger) {
  for (const reading of ledger.readings.filter(({ after, end }) => !after && end === 'ended')) {
    const { job, pieces, endedAt } = reading;
    if (ledger.had(job, /^(forget|flush)$/, 0, endedAt)) continue;
    const seenAt = endSeenBy(reading);
    for (const run of job.runs.filter((each) => each.pieces && each.endedAt <= seenAt && !each.abortReason))
      for (const written of run.pieces) {
        const read = pieces.find(({ data }) => data === written.data);
        if (!read) yield broken`output-cut: A reader of ${job} never gets ${nameOf(written)}.`;
        else if (read.at > Math.max(written.at, reading.at) + MOMENT_MS)
          yield broken`not-prompt: A reader of ${job} gets ${nameOf(written)} late.`;
      }
  }
}
