import { availableParallelism } from 'node:os';
import { parseArgs } from 'node:util';
import { TARGET_NAMES, type TargetName } from '../target.js';
import type { Variant } from '../run/execute.js';
import { SCENARIOS } from '../scenarios/index.js';

/** The command line options of the fault matrix. */
export interface MatrixOptions {
  readonly scenarios: readonly string[];
  readonly targets: readonly TargetName[];
  /** The seed of the first run of a scenario. Each further run adds 1. */
  readonly seed: number;
  readonly runs: number;
  /** What every run must use. The rest varies between runs. */
  readonly forced: Partial<Variant>;
  /** The number of concurrent runs. They spend most of their time waiting. */
  readonly parallel: number;
  /** No run starts after this many minutes. Infinity means no limit. */
  readonly minutes: number;
  readonly json: string | null;
  readonly writesDocs: boolean;
}

const OPTIONS = {
  release: { type: 'boolean' },
  seed: { type: 'string' },
  trials: { type: 'string' },
  parallel: { type: 'string' },
  minutes: { type: 'string' },
  only: { type: 'string', multiple: true },
  prefetch: { type: 'string' },
  queues: { type: 'string' },
  features: { type: 'string' },
  json: { type: 'string' },
  'write-docs': { type: 'boolean' },
  help: { type: 'boolean' },
} as const;

const RELEASE_RUNS = 8;

export const USAGE = `npm run test:faults [-- options]

Each fault run pushes 200 jobs, handles them in three worker processes, injects a fault, drains the queue, and checks the
recorded history. It needs the same servers as npm run test:servers.

  --release          runs each scenario ${RELEASE_RUNS} times instead of once
  --trials=<number>  runs each scenario this many times
  --seed=<number>    the seed of the first run; defaults to the current time, and is printed
  --only=<names>     only these scenarios and targets, separated by commas; may be repeated
  --prefetch=on|off  whether the workers prefetch; by default it varies between runs
  --queues=1|3       how many queues the jobs use; by default it varies between runs
  --features=on|off  whether tracking, keys, steps, schedules, batches, flows, debounce, limits and the outbox are at work too;
                     by default it varies between runs
  --parallel=<n>     the number of concurrent runs; defaults to the number of cores
  --minutes=<n>      starts no run after this time; each round runs every scenario once
  --json=<file>      writes every verdict to a file
  --write-docs       writes the report to docs/internals/fault-testing.md instead of build/fault-testing.md
  --help             shows this

Scenarios: ${SCENARIOS.map(({ name }) => name).join(', ')}
Targets: ${TARGET_NAMES.join(', ')}`;

/** Parses the command line. Returns null for `--help`, and throws on invalid input. */
export function matrixOptions(argv: readonly string[]): MatrixOptions | null {
  const { values } = parseArgs({ args: [...argv], options: OPTIONS });
  if (values.help === true) return null;
  const only = (values.only ?? []).flatMap((names) => names.split(',')).filter((name) => name !== '');
  const scenarioNames = SCENARIOS.map(({ name }) => name);
  for (const name of only) {
    if (scenarioNames.includes(name) || isTarget(name)) continue;
    throw new Error(`--only: expected names of scenarios or targets, but got "${name}"; --help lists them.`);
  }
  const scenarios = scenarioNames.filter((name) => only.includes(name));
  const targets = TARGET_NAMES.filter((name) => only.includes(name));
  return {
    scenarios: scenarios.length === 0 ? scenarioNames : scenarios,
    targets: targets.length === 0 ? TARGET_NAMES : targets,
    seed: values.seed === undefined ? Math.trunc(Date.now() / 1_000) : count('--seed', values.seed),
    runs:
      values.trials === undefined
        ? values.release === true
          ? RELEASE_RUNS
          : 1
        : count('--trials', values.trials),
    // With more runs than cores, workers get too little CPU to renew their short leases.
    parallel: values.parallel === undefined ? availableParallelism() : count('--parallel', values.parallel),
    minutes: values.minutes === undefined ? Infinity : count('--minutes', values.minutes),
    forced: {
      ...(values.prefetch !== undefined && {
        prefetch: choice('--prefetch', values.prefetch, { on: true, off: false }),
      }),
      ...(values.queues !== undefined && {
        queues: choice<1 | 3>('--queues', values.queues, { 1: 1, 3: 3 }),
      }),
      ...(values.features !== undefined && {
        features: choice('--features', values.features, { on: true, off: false }),
      }),
    },
    json: values.json ?? null,
    writesDocs: values['write-docs'] === true,
  };
}

/** Eight consecutive seeds cover every variant of a scenario on a target, and so does one seed across the matrix. */
export function variantOf(
  { forced }: MatrixOptions,
  scenario: string,
  target: TargetName,
  seed: number,
): Variant {
  const row = SCENARIOS.findIndex(({ name }) => name === scenario);
  const turn = seed + row + TARGET_NAMES.indexOf(target);
  // The features need worker processes.
  const features = (forced.features ?? turn % 8 >= 4) && SCENARIOS[row]?.inProcess !== true;
  return { prefetch: turn % 2 === 1, queues: turn % 4 < 2 ? 1 : 3, ...forced, features };
}

/** The flags that force a variant. */
export function flagsOf(variant: Partial<Variant>): string {
  return Object.entries(variant)
    .map(([name, value]) => ` --${name}=${typeof value === 'number' ? value : value ? 'on' : 'off'}`)
    .join('');
}

function choice<Value>(option: string, text: string, values: Readonly<Record<string, Value>>): Value {
  if (Object.hasOwn(values, text)) return values[text] as Value;
  throw new Error(`${option}: expected ${Object.keys(values).join(' or ')}, but got "${text}".`);
}

function isTarget(name: string): name is TargetName {
  return (TARGET_NAMES as readonly string[]).includes(name);
}

function count(option: string, text: string): number {
  const value = Number(text);
  if (!Number.isSafeInteger(value) || value < 1)
    throw new Error(`${option}: expected an integer of 1 or more, but got "${text}".`);
  return value;
}
