import { type ChildProcess, fork, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { type Finding, findingOf } from './verdict.js';
import type { CaughtByChecker, CaughtByTests, StoreName } from './mutant.js';

const VITEST = join(process.cwd(), 'node_modules/vitest/vitest.mjs');

/** A mutant can loop or grow forever, so its process group is killed after this time. */
const LONGEST_MS = 300_000;
/** The seeds of the simulation alone keep a slow core busy for five minutes. */
const LONGEST_SIMULATION_MS = 1_800_000;

/** Waits for a child that leads its own process group, then kills the group. */
async function endOf(
  child: ChildProcess,
  longestMs = LONGEST_MS,
): Promise<{ readonly code: number | null; readonly output: string }> {
  let output = '';
  for (const stream of [child.stdout, child.stderr]) stream?.on('data', (chunk) => (output += String(chunk)));
  const endGroup = (): void => {
    try {
      if (child.pid !== undefined) process.kill(-child.pid, 'SIGKILL');
    } catch {
      // The group has already exited.
    }
  };
  const timer = setTimeout(endGroup, longestMs);
  process.once('exit', endGroup);
  const [code] = (await once(child, 'close')) as [number | null];
  clearTimeout(timer);
  process.off('exit', endGroup);
  endGroup();
  return { code, output };
}

/** Forks a module of a copy and returns the findings that it sends. */
async function sentBy(module: string, args: readonly string[], cwd: string): Promise<readonly Finding[]> {
  // A copy is already compiled, so it must not inherit this process's TypeScript loader.
  const child = fork(module, args, { silent: true, cwd, detached: true, execArgv: [] });
  let findings: readonly Finding[] | null = null;
  child.on('message', (message) => (findings = message as readonly Finding[]));
  const { code, output } = await endOf(child);
  if (findings !== null) return findings;
  throw new Error(
    `${args.slice(0, 3).join(', ')} exited with code ${code} and sent no findings:\n${output.slice(-2_000)}`,
  );
}

/** Runs conformance cases on a copy of the library. An empty list runs all cases that apply. */
export function askCases(
  copy: string,
  suite: StoreName,
  cases: readonly string[],
): Promise<readonly Finding[]> {
  return sentBy(join(copy, 'test/faults/mutants/run-cases.js'), [suite, ...cases], process.cwd());
}

/**
 * Executes a fault run whose processes use `copy`, while the runner and the checker use `good`. If no rules are given,
 * the run must be clean.
 */
export async function askChecker(
  good: string,
  copy: string,
  { scenario, target, seed, rules }: Omit<CaughtByChecker, 'rules'> & { readonly rules: readonly string[] },
): Promise<readonly Finding[]> {
  const module = join(good, 'test/faults/mutants/run-scenario.js');
  return sentBy(module, [scenario, target, String(seed), ...rules], copy);
}

/** Runs the simulation on a copy until a run breaks the rule. Without a rule, every run must pass. */
export async function askSimulation(
  copy: string,
  stories?: string,
  rule?: string,
): Promise<readonly Finding[]> {
  // The sweep's cases would take most of the seeds' time. A mutant that needs one names its stories.
  const runs = stories ? ['--sweep', `--stories=${stories}`] : ['--seed=1', '--runs=1000', '--every=1000'];
  const flags = [...runs, ...(rule ? [`--rule=${rule}`] : [])];
  const { code, output } = await endOf(
    spawn(process.execPath, [join(copy, 'test/simulation/main.js'), ...flags], { detached: true }),
    LONGEST_SIMULATION_MS,
  );
  const [violation] = output.match(/^(Seed|Case) \S+ breaks .*/m) ?? [];
  const verdict = violation ? 'objects' : code === 0 ? 'passes' : 'breaks';
  return [{ title: `simulation: ${rule ?? 'any rule'}`, verdict, message: violation ?? output.slice(-500) }];
}

interface TestReport {
  readonly testResults: readonly {
    readonly message: string;
    readonly assertionResults: readonly {
      readonly title: string;
      readonly status: string;
      readonly failureMessages: readonly string[];
    }[];
  }[];
}

function escaped(text: string): string {
  return text.replaceAll(/[.*+?^${}()|[\]\\]/g, '\\$&');
}

function environmentFor(backend: string | undefined): NodeJS.ProcessEnv {
  return backend === undefined ? process.env : { ...process.env, KINETIS_TEST_BACKENDS: backend };
}

/** Runs tests of one file on a copy of the library. */
export async function askTests(
  copy: string,
  { file, tests, backend, startsApps }: CaughtByTests,
): Promise<readonly Finding[]> {
  const report = join(copy, `report-${process.pid}-${Math.random().toString(36).slice(2)}.json`);
  const child = spawn(
    process.execPath,
    [
      VITEST,
      'run',
      `--root=${copy}`,
      '--reporter=json',
      `--outputFile=${report}`,
      `--testNamePattern=(${tests.map(escaped).join('|')})$`,
      file.replace(/\.ts$/, '.js'),
    ],
    {
      cwd: startsApps && copy,
      env: environmentFor(backend),
      stdio: ['ignore', 'pipe', 'pipe'],
      detached: true,
    },
  );
  const { code, output } = await endOf(child);
  const text = await readFile(report, 'utf8').catch(() => {
    throw new Error(
      `Vitest exited with code ${code} and wrote no report for ${file}:\n${output.slice(-2_000)}`,
    );
  });
  return findingsOf(JSON.parse(text) as TestReport, file, tests);
}

const RAN = new Set(['passed', 'failed']);

function findingsOf({ testResults }: TestReport, file: string, tests: readonly string[]): Finding[] {
  const results = testResults.flatMap(({ assertionResults }) => assertionResults);
  return tests.map((title): Finding => {
    const found = results.filter((result) => result.title === title && RAN.has(result.status));
    if (found.length === 0) {
      const why = testResults.map(({ message }) => message).join('\n');
      throw new Error(`${file}: no test with this title ran: ${title}\n${why}`);
    }
    const failed = found.find(({ status }) => status === 'failed');
    if (failed === undefined) return { title, verdict: 'passes', message: '' };
    return findingOf(title, failed.failureMessages[0] ?? '');
  });
}
