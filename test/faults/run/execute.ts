import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { waitFor } from '../../support/eventually.js';
import { Random } from '../../support/random.js';
import { FEATURE_QUEUE } from '../app/feature-plan.js';
import type { JobKind, JobPlan, PushPlan } from '../app/job-plan.js';
import { watchLoopLag } from '../app/loop-lag.js';
import { checkHistory } from '../checker/checker.js';
import type { RunFacts } from '../checker/evidence.js';
import type { Verdict } from '../checker/verdict.js';
import type { Scenario } from '../scenario.js';
import { FAULT_QUEUE, FAULT_QUEUES, type TargetKind } from '../target.js';
import { drain, holdsJobs, countLeftovers, stopAll } from './drain.js';
import { FaultRun, type StartWorkerOptions } from './fault-run.js';
import { FeatureServers } from './feature-servers.js';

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

/** How the workers of a run fetch their jobs, and whether they also run jobs that use the features. */
export interface Variant {
  readonly prefetch: boolean;
  readonly queues: 1 | 3;
  readonly features: boolean;
}

const PLAIN: Variant = { prefetch: false, queues: 1, features: false };
const PREFETCH = 20;
/** The concurrency limit of the features' queue. A run with prefetch has none, because limits turn prefetch off. */
const LIMIT = 5;

/** Moves a quarter of the jobs to the first two queues. */
function overThreeQueues(plan: PushPlan): PushPlan {
  const jobs = plan.jobs.map((each) => ({ ...each, queue: FAULT_QUEUES[each.job % 8] ?? FAULT_QUEUES[2] }));
  return { ...plan, jobs };
}

function workersOf({ workers = {} }: Scenario, { prefetch, queues, features }: Variant): StartWorkerOptions {
  const args = [...(workers.args ?? [])];
  if (prefetch) args.push(`--prefetch=${PREFETCH}`);
  const names = [...(features ? [FEATURE_QUEUE] : []), ...(queues === 3 ? FAULT_QUEUES : [FAULT_QUEUE])];
  if (names.length > 1) args.push(`--queue=${names.join(',')}`);
  return { ...workers, args };
}

export interface ExecuteOptions {
  readonly scenario: Scenario;
  readonly target: TargetKind;
  readonly seed: number;
  /** Defaults to one queue, without prefetch and without the features. */
  readonly variant?: Variant;
  /** Defaults to 200. */
  readonly jobs?: number;
  /** Defaults to 2. */
  readonly leaseSeconds?: number;
  /** How long to wait for an empty queue at the end. Defaults to 45 seconds, and to 90 with the features on. */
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
/** These targets change a job and its records in one commit. */
const COMMITTING = ['sqlite', 'postgres', 'mariadb', 'redis'];

/** Executes one fault run on an empty backend and checks it. Rejects only if the target cannot be prepared. */
export async function executeRun(options: ExecuteOptions): Promise<RunResult> {
  const {
    scenario,
    target: kind,
    seed,
    variant = PLAIN,
    jobs = 200,
    leaseSeconds = 2,
    preload = [],
  } = options;
  // On RabbitMQ, the permits of a killed worker last for 30 seconds.
  const { drainDeadlineMs = variant.features ? 90_000 : 45_000 } = options;
  const startedAt = performance.now();
  const random = new Random(seed);
  const folder = mkdtempSync(join(tmpdir(), 'kinetis-queue-test-run-'));
  const target = await kind.open({ needs: scenario.needs, leaseSeconds });
  const { pusherEnvironment = {} } = scenario;
  const workers = workersOf(scenario, variant);
  // A reserve that claims its tracked jobs takes another path without limits.
  const hasLimit = !variant.prefetch && !(['redis', 'postgres'].includes(target.name) && random.chance(0.5));
  const features = variant.features ? await FeatureServers.open(target, hasLimit ? LIMIT : null) : null;
  const run = new FaultRun({ target, features, random, jobs, folder, workers, pusherEnvironment, preload });
  const facts: RunFacts = {
    jobs,
    leaseSeconds,
    // SQS is the backend that redelivers, and its long polls can return a job when no slot is free.
    jobsWait: variant.prefetch || ((variant.queues > 1 || variant.features) && kind.rules.redelivers),
    rules: kind.rules,
    expectedHits: scenario.expectedHits,
    sparesHealthyJobs: scenario.sparesHealthyJobs === true,
    leftovers: null,
  };
  // The memory backend and the proxies run in this process, which parallel runs can stall.
  const lagTimer = kind.name === 'memory' || scenario.needs.proxy ? watchLoopLag(run.writer) : undefined;
  try {
    if (scenario.inProcess === true) await recordingErrors(run, () => scenario.inject(run));
    else await withProcesses(run, scenario, variant, facts, drainDeadlineMs);
    const entries = run.history.entries();
    const last = { ...facts, leftovers: await countLeftovers(run), features: await features?.facts(entries) };
    const found = checkHistory(entries, last);
    const violations = found.violations.filter(({ rule }) => options.rules?.includes(rule) ?? true);
    const verdict = { ...found, violations };
    return {
      scenario: scenario.name,
      target: kind.name,
      seed,
      variant,
      verdict,
      durationMs: performance.now() - startedAt,
      folder: verdict.violations.length === 0 ? null : keep(run, last),
    };
  } finally {
    clearInterval(lagTimer);
    for (const process of run.processes) process.signal('SIGKILL');
    await features?.close();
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
  if (variant.features) await recordingErrors(run, () => featuresAtWork(run));
  run.writer.write({ kind: 'faults-over' });
  await drain(run, facts, deadlineMs);
  await stopAll(run);
  // Without leases, a job that a worker could neither settle nor requeue is redelivered only when the worker exits.
  for (let round = 1; round < MAX_DRAINS && !facts.rules.leases && (await holdsJobs(run)); round += 1) {
    run.isStopping = false;
    await drain(run, facts, deadlineMs);
    await stopAll(run);
  }
}

async function featuresAtWork({ history, target }: FaultRun): Promise<void> {
  await waitFor('a scheduled job', () => history.of('run-start').some(({ role }) => role === 'scheduled'));
  if (COMMITTING.includes(target.name)) await waitFor('a commit', () => history.of('committed').length > 0);
}

/** A failure to inject the fault says nothing about the backend, but it makes the run invalid. */
async function recordingErrors(run: FaultRun, work: () => Promise<void>): Promise<void> {
  try {
    await work();
  } catch (error) {
    run.writer.write({ kind: 'defect', text: `the fault could not be injected: ${String(error)}` });
  }
}

function keep(run: FaultRun, facts: RunFacts): string {
  run.isKept = true;
  writeFileSync(join(run.folder, 'facts.json'), JSON.stringify(facts));
  for (const { name, output } of run.processes) writeFileSync(join(run.folder, `${name}.log`), output);
  return run.folder;
}
