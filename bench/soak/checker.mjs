import { leftoversIn, REMOVAL_SECONDS } from './features.mjs';
import { checkSlope, meanOf, trendOf } from './trend.mjs';

/** The smallest size of a retained object. A heap that grows by less per job does not leak one per job. */
const MOST_HEAP_BYTES_A_JOB = 16;
/** Compiled code and new connections use this much in the first minutes. A real leak ends up larger. */
const LEAST_LEAK_BYTES = 2_000_000;
/** At the default rate, this is a million jobs in 30 minutes. */
const LEAST_RATE_SHARE = 0.8;
const LAST_SAMPLES = 3;
/** How much the stored data may grow, apart from waiting jobs. This allows for some unique keys and chain steps. */
const MOST_GROWTH_SHARE = 0.2;
const LEAST_GROWTH = 100;
/** The state store fills for a minute between two removals. A line through fewer of these waves would only show their phase. */
const LEAST_SWEEP_MINUTES = 5;
/** A schedule that skips its due times behind a backlog can be idle for this long. */
const MOST_IDLE_SECONDS = 30;

const passes = (condition) => (condition ? 'holds' : 'fails');

/** Checks one soak. Each result is `holds`, `fails` or `cannot tell`, with details. */
export function checkSoak(run) {
  return [...checkJobs(run), ...checkGrowth(run), ...checkFeatures(run)];
}

function checkJobs({ jobs, minutes, rate, events, left, atRest, unit, exitCode }) {
  const { pushed, handled, lost, duplicates, unexpected, unknown } = jobs;
  const troubles = ['JobSettlementLost', 'JobSettlementUnknown', 'JobMalformed'].map(
    (name) => events[name] ?? 0,
  );
  const least = Math.floor(LEAST_RATE_SHARE * rate * minutes * 60);
  return [
    {
      check: 'every job that was pushed was done',
      verdict: passes(lost === 0 && unexpected === 0 && unknown === 0 && pushed === handled),
      found: `${count(pushed)} pushed, ${count(handled)} done, ${lost} lost, ${unknown} pushes without an answer`,
    },
    {
      check: 'each was done once',
      verdict: passes(duplicates === 0),
      found: `${duplicates} done twice`,
    },
    {
      check: 'the worker kept up with the rate',
      verdict: passes(handled >= least),
      found: `${count(handled)} in ${round(minutes, 1)} minutes, at least ${count(least)}`,
    },
    {
      check: 'every settlement was answered, and was current',
      verdict: passes(troubles.every((number) => number === 0)),
      found: `${troubles[0]} lost, ${troubles[1]} of unknown outcome, ${troubles[2]} malformed jobs`,
    },
    {
      check: 'nothing is left at the server',
      verdict: passes(left.items === atRest),
      found: `${left.items} ${unit}, where ${atRest} belong to no job`,
    },
    { check: 'the worker stopped in order', verdict: passes(exitCode === 0), found: `exit code ${exitCode}` },
  ];
}

function checkGrowth({ samples, unit, connections }) {
  return [
    ...['pusher', 'worker'].map((name) => heap(name, samples)),
    ...['pusher', 'worker'].map((name) => sockets(name, samples, connections)),
    stored(samples, unit),
  ];
}

function checkFeatures({ samples, left, scheduleIdleSeconds, isInterrupted }) {
  const settled = samples.filter(({ minute }) => minute * 60 > REMOVAL_SECONDS);
  const trend = trendOf(settled.map(({ minute, stored: { records } }) => [minute, records]));
  const span = (settled.at(-1)?.minute ?? 0) - (settled[0]?.minute ?? 0);
  const [growth, within] = [trend.slope * span, span < LEAST_SWEEP_MINUTES ? Infinity : trend.within * span];
  const leftovers = leftoversIn(left.kinds);
  return [
    {
      check: 'the state store does not grow',
      verdict: checkSlope(
        { slope: growth, within },
        Math.max(LEAST_GROWTH, MOST_GROWTH_SHARE * (trend.mean || 0)),
      ),
      found: `${round(trend.mean, 0)} entries on average; ${round(growth, 0)} ± ${round(within, 0)} more at the end`,
    },
    {
      check: 'the state store has no records of jobs after the retention',
      verdict: isInterrupted && leftovers.length > 0 ? 'cannot tell' : passes(leftovers.length === 0),
      found: leftovers.map(([kind, records]) => `${count(records)} of the kind ${kind}`).join(', ') || 'none',
    },
    {
      check: 'the schedule fired until the end',
      verdict: passes(scheduleIdleSeconds <= MOST_IDLE_SECONDS),
      found: `last fired ${round(scheduleIdleSeconds, 1)} seconds before the end`,
    },
  ];
}

function heap(name, samples) {
  const trend = trendOf(samples.map((sample) => [sample.handled, sample[name].heapBytes]));
  const { slope, within, mean } = trend;
  return {
    check: `the heap of the ${name} does not grow by the job`,
    verdict: checkHeap(trend, samples),
    found: `${round(mean / 1e6, 1)} MB; ${round(slope, 2)} ± ${round(within, 2)} bytes a job, at most ${MOST_HEAP_BYTES_A_JOB}`,
    bytesAJob: slope,
    within,
  };
}

function checkHeap(trend, samples) {
  const verdict = checkSlope(trend, MOST_HEAP_BYTES_A_JOB);
  const jobs = (samples.at(-1)?.handled ?? 0) - (samples[0]?.handled ?? 0);
  const isLittle = (trend.slope - trend.within) * jobs < LEAST_LEAK_BYTES;
  return verdict === 'fails' && isLittle ? 'cannot tell' : verdict;
}

/**
 * A pool opens connections on demand, closes idle ones and replaces old ones, so its size may rise at any time. Only a leak
 * keeps a process above its limit. A single sample can also count a connection that is being closed.
 */
function sockets(name, samples, connections) {
  const numbers = samples.map((sample) => sample[name].sockets);
  const check = `the ${name} has no more sockets than its connections need`;
  if (numbers.length < LAST_SAMPLES || numbers.includes(null))
    return { check, verdict: 'cannot tell', found: 'not counted' };
  const atEnd = Math.min(...numbers.slice(-LAST_SAMPLES));
  return {
    check,
    verdict: passes(atEnd <= connections),
    found: `${Math.min(...numbers)} to ${Math.max(...numbers)}; ${atEnd} at the end, at most ${connections}`,
  };
}

/** Waiting jobs are rows too, so subtract them. Only the rest must not grow. */
function stored(samples, unit) {
  const trend = trendOf(samples.map(({ minute, pending, stored: { items } }) => [minute, items - pending]));
  const span = (samples.at(-1)?.minute ?? 0) - (samples[0]?.minute ?? 0);
  const [growth, within] = [trend.slope * span, trend.within * span];
  const waiting = meanOf(samples.map(({ pending }) => pending));
  return {
    check: `the ${unit} at the server stay as many as the jobs that wait`,
    verdict: checkSlope({ slope: growth, within }, Math.max(LEAST_GROWTH, MOST_GROWTH_SHARE * waiting)),
    found: `${count(waiting)} jobs wait on average; beside them ${round(growth, 0)} ± ${round(within, 0)} more at the end`,
  };
}

export function count(number) {
  return Math.round(number).toLocaleString('en');
}

export function round(number, digits) {
  return Number.isFinite(number) ? number.toFixed(digits) : 'unknown';
}
