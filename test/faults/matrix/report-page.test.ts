// @module-tag no-server
import { describe, expect, it } from 'vitest';
import { formatted } from '../../../scripts/format.mjs';
import type { Violation } from '../checker/verdict.js';
import { memoryTarget } from '../targets/memory.target.js';
import type { RunResult } from '../run/execute.js';
import { SCENARIOS } from '../scenarios/index.js';
import type { Field } from './field.js';
import { matrixOptions, type MatrixOptions } from './matrix-options.js';
import { reportPage } from './report-page.js';

const options = matrixOptions(['--seed=5', '--trials=100']) as MatrixOptions;

function result(seed: number, violations: readonly Violation[] = []): RunResult {
  const counts = {
    attempted: 200,
    accepted: 200,
    handled: 200,
    lost: 0,
    unexpected: 0,
    duplicated: 2,
    recovered: 1,
  };
  const verdict = { counts, causes: { returned: 2 }, violations };
  return {
    scenario: 'c',
    target: 'memory',
    seed,
    variant: { prefetch: false, queues: 1, features: false },
    verdict,
    durationMs: 1,
    folder: null,
  };
}

function fieldOf(results: RunResult[], reason: string | null = null, errors: string[] = []): Field {
  const [scenario] = SCENARIOS;
  if (scenario === undefined) throw new Error('Expected a scenario.');
  return { scenario, target: memoryTarget, reason, results, errors };
}

const clean = Array.from({ length: 100 }, (_, round) => result(5 + round));
const lost: Violation = {
  rule: 'lost',
  promise: 'P1',
  text: 'job 3 was accepted but never completed',
  lines: [],
};

describe('the report of the fault matrix', () => {
  it('states the bound that so many passed runs allow', () => {
    expect(reportPage([fieldOf(clean)], options)).toContain('3.0 %');
  });

  it('adds up the runs of each backend and each fault, with one figure in each cell', () => {
    const first = fieldOf([result(1), result(2, [lost])], null, ['no server']);
    const second = { ...fieldOf([result(3)]), target: { ...memoryTarget, name: 'other' } };
    const page = reportPage([first, second], options);
    expect(page).toContain('| memory | 3 | 1 | 400 | 0 | 4 | 2 |');
    expect(page).toContain(`| ${first.scenario.title} | 4 | 2 | 600 | 0 | 6 | 3 |`);
  });

  it('states no bound when a run failed, and names that run', () => {
    const page = reportPage([fieldOf([...clean, result(105, [lost])])], options);
    expect(page).not.toContain('%');
    expect(page).toContain(lost.text);
  });

  it('states no bound when a run could not start', () => {
    const page = reportPage([fieldOf(clean, null, ['no server'])], options);
    expect(page).not.toContain('%');
    expect(page).toContain('no server');
  });

  it('is formatted as every file of the repository is', async () => {
    const page = reportPage([fieldOf(clean), fieldOf([], 'it keeps nothing')], options);
    expect(await formatted('docs/internals/fault-testing.md', page)).toBe(page);
  });

  it('shows an empty field with its reason', () => {
    const page = reportPage([fieldOf([], 'it keeps nothing')], options);
    expect(page).toContain('it keeps nothing');
  });
});
