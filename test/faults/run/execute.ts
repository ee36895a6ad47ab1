import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Random } from '../../support/random.js';
import type { JobKind, JobPlan, PushPlan } from '../app/job-plan.js';
import { checkHistory } from '../checker/checker.js';
import type { RunFacts } from '../checker/evidence.js';
import type { Verdict } from '../checker/verdict.js';
import type { Scenario } from '../scenario.js';
import { FAULT_QUEUES, type TargetKind } from '../target.js';
import { drain, holdsJobs, countLeftovers, stopAll } from './drain.js';
import { FaultRun, type StartWorkerOptions } from './fault-run.js';

export const LANES = 4;
const PAUSE_MS = 24;

/** Most jobs are quick. Some are slow enough for a fault to hit them, and a few throw or defer once. */
function ordinary(random: Random, job: number): JobPlan {
  const share = random.next();
  const kind: JobKind = share < 0.03 ? 'throws-once' : share < 0.05 ? 'defers-once' : 'work';
  const durationMs = random.chance(0.08) ? random.integer(250, 600) : random.integer(2, 30);
  const payloadBytes = random.chance(0.05) ? random.integer(2_500, 8_000) : random.integer(1, 300);
  return { job, kind, durationMs, payloadBytes };
}

/** Generates the jobs of a run from its seed. */
export function planJobs(scenario: Scenario, random: Random, count: number): PushPlan {
  const jobs = Array.from({ length: count }, (_, job) => ({
    ...ordinary(random, job),
    ...scenario.plan?.(random, job),
  }));
  return { jobs, lanes: LANES, pauseMs: PAUSE_MS, pushFaults: scenario.pushFaults ?? 0 };
}

/** How the workers of a run fetch their jobs. */
export interface Variant {
  readonly prefetch: boolean;
  readonly queues: 1 | 3;
}

const PLAIN: Variant = { prefetch: false, queues: 1 };
const PREFETCH = 20;

/** Moves a quarter of the jobs to the first two queues. */
function overThreeQueues(plan: PushPlan): PushPlan {
  const jobs = plan.jobs.map((each) => ({ ...each, queue: FAULT_QUEUES[each.job % 8] ?? FAULT_QUEUES[2] }));
  return { ...plan, jobs };
}

function workersOf({ workers = {} }: Scenario, { prefetch, queues }: Variant): StartWorkerOptions {
  const args = [...(workers.args ?? [])];
  if (prefetch) args.push(`--prefetch=${PREFETCH}`);
  if (queues === 3) args.push(`--queue=${FAULT_QUEUES.join(',')}`);
  return { ...workers, args };
}

export interface ExecuteOptions {
  readonly scenario: Scenario;
  readonly target: TargetKind;
  readonly seed: number;
  /** Defaults to one queue without prefetch. */
  readonly variant?: Variant;
  /** Defaults to 200. */
  readonly jobs?: number;
  /** Defaults to 2. */
  readonly leaseSeconds?: number;
  /** How long to wait for an empty queue at the end. Defaults to 45 seconds. */
  readonly drainDeadlineMs?: number;
  /** Only violations of these rules count. Defaults to all rules. */
  readonly rules?: readonly string[];
  /** Paths of modules that the workers and the pusher load first. */
  readonly preload?: readonly string[];
}

export interface RunResult {
  readonly scenario: string;
  readonly target: string;
  readonly seed: number;
  readonly variant: Variant;
  readonly verdict: Verdict;
  readonly durationMs: number;
  /** The folder with the history and the output of each process. Null for a clean run. */
  readonly folder: string | null;
}

const WORKERS = 3;
const SLOW_MS = 250;
const MAX_DRAINS = 4;

/** Executes one fault run on an empty backend and checks it. Rejects only if the target cannot be prepared. */
export async function executeRun(options: ExecuteOptions): Promise<RunResult> {
  const {
    scenario,
    target: kind,
    seed,
    variant = PLAIN,
    jobs = 200,
    leaseSeconds = 2,
    drainDeadlineMs = 45_000,
    preload = [],
  } = options;
  const startedAt = performance.now();
  const random = new Random(seed);
  const folder = mkdtempSync(join(tmpdir(), 'kinetis-queue-test-run-'));
  const target = await kind.open({ needs: scenario.needs, leaseSeconds });
  const { pusherEnvironment = {} } = scenario;
  const workers = workersOf(scenario, variant);
  const run = new FaultRun({ target, random, jobs, folder, workers, pusherEnvironment, preload });
  const facts: RunFacts = {
    jobs,
    leaseSeconds,
    // SQS is the backend that redelivers, and its long polls can return a job when no slot is free.
    jobsWait: variant.prefetch || (variant.queues > 1 && kind.rules.redelivers),
    rules: kind.rules,
    expectedHits: scenario.expectedHits,
    leftovers: null,
  };
  try {
    if (scenario.inProcess === true) await recordingErrors(run, () => scenario.inject(run));
    else await withProcesses(run, scenario, variant, facts, drainDeadlineMs);
    const found = checkHistory(run.history.entries(), { ...facts, leftovers: await countLeftovers(run) });
    const violations = found.violations.filter(({ rule }) => options.rules?.includes(rule) ?? true);
    const verdict = { ...found, violations };
    return {
      scenario: scenario.name,
      target: kind.name,
      seed,
      variant,
      verdict,
      durationMs: performance.now() - startedAt,
      folder: verdict.violations.length === 0 ? null : keep(run),
    };
  } finally {
    for (const process of run.processes) process.signal('SIGKILL');
    await target.close();
    if (!run.isKept) rmSync(folder, { recursive: true, force: true });
  }
}

async function withProcesses(
  run: FaultRun,
  scenario: Scenario,
  variant: Variant,
  facts: RunFacts,
  deadlineMs: number,
): Promise<void> {
  const plan = planJobs(scenario, run.random, run.jobs);
  run.slowJobs = new Set(plan.jobs.filter(({ durationMs }) => durationMs >= SLOW_MS).map(({ job }) => job));
  for (let count = 0; count < WORKERS; count += 1) run.startWorker();
  run.startPusher(variant.queues === 3 ? overThreeQueues(plan) : plan);
  await recordingErrors(run, () => scenario.inject(run));
  await drain(run, facts, deadlineMs);
  await stopAll(run);
  // Without leases, a job that a worker could neither settle nor requeue is redelivered only when the worker exits.
  for (let round = 1; round < MAX_DRAINS && !facts.rules.leases && (await holdsJobs(run)); round += 1) {
    run.isStopping = false;
    await drain(run, facts, deadlineMs);
    await stopAll(run);
  }
}

/** A failure to inject the fault says nothing about the backend, but it makes the run invalid. */
async function recordingErrors(run: FaultRun, work: () => Promise<void>): Promise<void> {
  try {
    await work();
  } catch (error) {
    run.writer.write({ kind: 'defect', text: `the fault could not be injected: ${String(error)}` });
  }
}

function keep(run: FaultRun): string {
  run.isKept = true;
  for (const { name, output } of run.processes) writeFileSync(join(run.folder, `${name}.log`), output);
  return run.folder;
}
