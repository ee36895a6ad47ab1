import { writeFileSync } from 'node:fs';
import { TARGETS } from '../targets/index.js';
import { executeRun, type RunResult, type Variant } from '../run/execute.js';
import { SCENARIOS } from '../scenarios/index.js';
import type { Field } from './field.js';
import { type MatrixOptions, variantOf } from './matrix-options.js';
import { printRun } from './print.js';

/** How often a run is repeated when its fault hits nothing. */
const MISSES = 2;
/** Added to the seed for such a repeat. */
const OTHER_SEED = 1_000_003;

/** One planned run. */
interface PlannedRun {
  readonly field: Field;
  readonly seed: number;
  readonly variant: Variant;
}

/** Executes all requested runs, several at a time. */
export async function runMatrix(options: MatrixOptions): Promise<readonly Field[]> {
  const fields = fieldsOf(options);
  const turns = planRuns(fields, options);
  console.log(`${turns.length} runs of 200 jobs, ${options.parallel} at a time, seeds from ${options.seed}`);
  const stop = (): void => {
    console.log(
      'No more runs will start, and the current ones will finish. A second signal leaves their processes behind.',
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

/** Orders runs by round, so that every field is covered even if time runs out. */
function planRuns(fields: readonly Field[], options: MatrixOptions): PlannedRun[] {
  return Array.from({ length: options.runs }, (_, round) =>
    fields
      .filter(({ reason }) => reason === null)
      .map((field) => {
        const seed = options.seed + round;
        return { field, seed, variant: variantOf(options, field.scenario.name, field.target.name, seed) };
      }),
  ).flat();
}

async function takeTurns(turns: PlannedRun[], until: number): Promise<void> {
  while (performance.now() < until) {
    const turn = turns.shift();
    if (turn === undefined) return;
    await hold(turn);
  }
}

async function hold({ field, seed, variant }: PlannedRun): Promise<void> {
  const { scenario, target, results, errors } = field;
  try {
    for (let next = seed; ; next += OTHER_SEED) {
      const result = await executeRun({ scenario, target, seed: next, variant });
      // On a busy machine a fault can miss. That proves nothing, so repeat the run with different timing.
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
      `FAILED ${scenario.name} on ${target.name}, seed ${seed}: the run could not be completed: ${String(error)}`,
    );
  }
}

function missed({ verdict: { violations } }: RunResult): boolean {
  return violations.length > 0 && violations.every(({ rule }) => rule === 'fault-missed');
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
      results: results.map(({ seed, variant, durationMs, verdict }) => ({
        seed,
        variant,
        durationMs,
        ...verdict,
      })),
    })),
  };
}
