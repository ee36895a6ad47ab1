import { writeFileSync } from 'node:fs';
import { TARGETS } from '../targets/index.js';
import { executeRun, type RunResult } from '../run/execute.js';
import { SCENARIOS } from '../scenarios/index.js';
import type { Field } from './field.js';
import type { MatrixOptions } from './matrix-options.js';
import { printRun } from './print.js';

/** Runs of one seed and field that may miss before the last counts. */
const MISSES = 2;
/** From the seed of a run that missed to the next. */
const OTHER_SEED = 1_000_003;

/** One run to hold: which field, which of its runs. */
interface Turn {
  readonly field: Field;
  readonly seed: number;
}

/** Runs every run that was asked for, several at a time. */
export async function runMatrix(options: MatrixOptions): Promise<readonly Field[]> {
  const fields = fieldsOf(options);
  const turns = turnsOf(fields, options);
  console.log(`${turns.length} runs of 200 jobs, ${options.parallel} at a time, seeds from ${options.seed}`);
  const stop = (): void => {
    console.log(
      'No more runs are begun; those that run come to their end. A second signal leaves their processes behind.',
    );
    turns.length = 0;
  };
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, stop);
  const until = performance.now() + options.minutes * 60_000;
  await Promise.all(Array.from({ length: options.parallel }, () => takeTurns(turns, until)));
  if (turns.length > 0) console.log(`${turns.length} runs did not fit in ${options.minutes} minutes`);
  if (options.json !== null) writeFileSync(options.json, JSON.stringify(summaryOf(fields, options), null, 2));
  return fields;
}

function fieldsOf({ scenarios, targets }: MatrixOptions): readonly Field[] {
  return SCENARIOS.filter(({ name }) => scenarios.includes(name)).flatMap((scenario) =>
    targets.map((name) => {
      const target = TARGETS[name];
      const reason = scenario.reason(target);
      return { scenario, target, reason, results: [], errors: [] };
    }),
  );
}

/** Round by round, so that a run that is cut short has seen each field. */
function turnsOf(fields: readonly Field[], { runs, seed }: MatrixOptions): Turn[] {
  return Array.from({ length: runs }, (_, round) =>
    fields.filter(({ reason }) => reason === null).map((field) => ({ field, seed: seed + round })),
  ).flat();
}

async function takeTurns(turns: Turn[], until: number): Promise<void> {
  while (performance.now() < until) {
    const turn = turns.shift();
    if (turn === undefined) return;
    await hold(turn);
  }
}

async function hold({ field, seed }: Turn): Promise<void> {
  const { scenario, target, results, errors } = field;
  try {
    for (let next = seed; ; next += OTHER_SEED) {
      const result = await executeRun({ scenario, target, seed: next });
      // A fault that hit nothing, on a busy machine, shows nothing either way: it is made again, at other moments.
      const isLast = next >= seed + MISSES * OTHER_SEED;
      if (!missed(result) || isLast) {
        printRun(result);
        results.push(result);
        return;
      }
      console.log(`again  ${scenario.name} on ${target.name}, seed ${next}: its fault hit nothing`);
    }
  } catch (error) {
    errors.push(String(error));
    console.log(
      `FAILED ${scenario.name} on ${target.name}, seed ${seed}: the run could not be held: ${String(error)}`,
    );
  }
}

function missed({ verdict: { violations } }: RunResult): boolean {
  return violations.length > 0 && violations.every(({ rule }) => rule === 'fault-did-not-bite');
}

function summaryOf(fields: readonly Field[], { seed, runs }: MatrixOptions): object {
  return {
    seed,
    runs,
    fields: fields.map(({ scenario, target, reason, results, errors }) => ({
      scenario: scenario.name,
      target: target.name,
      reason,
      errors,
      results: results.map(({ seed, durationMs, verdict }) => ({ seed, durationMs, ...verdict })),
    })),
  };
}
