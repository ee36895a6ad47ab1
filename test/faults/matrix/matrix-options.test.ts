// @module-tag no-server
import { describe, expect, it } from 'vitest';
import { TARGET_NAMES } from '../target.js';
import { SCENARIOS } from '../scenarios/index.js';
import { type MatrixOptions, matrixOptions, USAGE, variantOf } from './matrix-options.js';

describe('the options of a run of the matrix', () => {
  it('are every scenario on every target, once, when nothing is said', () => {
    const options = matrixOptions([]);
    expect(options).toMatchObject({ targets: TARGET_NAMES, runs: 1, json: null, writesDocs: false });
    expect(options?.scenarios).toEqual(SCENARIOS.map(({ name }) => name));
  });

  it('narrow scenarios and targets by one list', () => {
    const options = matrixOptions(['--only=worker-killed,redis', '--only=sqs', '--seed=7', '--trials=3']);
    expect(options).toMatchObject({
      scenarios: ['worker-killed'],
      targets: ['redis', 'sqs'],
      seed: 7,
      runs: 3,
    });
  });

  it('hold more runs for a release', () => {
    expect(matrixOptions(['--release'])?.runs).toBeGreaterThan(1);
    expect(matrixOptions(['--release', '--trials=2'])?.runs).toBe(2);
  });

  it('have no limit of time unless one is given', () => {
    expect(matrixOptions(['--release'])?.minutes).toBe(Infinity);
    expect(matrixOptions(['--release', '--minutes=60'])?.minutes).toBe(60);
  });

  it.each([
    [[], 8],
    [['--prefetch=on'], 4],
    [['--prefetch=off', '--queues=3', '--features=on'], 1],
  ])('%j leave %i variants to eight consecutive seeds', (argv, count) => {
    const options = matrixOptions(argv) as MatrixOptions;
    const variants = [5, 6, 7, 8, 9, 10, 11, 12].map((seed) =>
      variantOf(options, 'worker-killed', 'redis', seed),
    );
    expect(new Set(variants.map((variant) => JSON.stringify(variant))).size).toBe(count);
    for (const variant of variants) expect(variant).toMatchObject(options.forced);
  });

  it('name the value that is wrong', () => {
    expect(() => matrixOptions(['--only=nosuch'])).toThrow('nosuch');
    expect(() => matrixOptions(['--seed=0'])).toThrow('--seed');
    expect(() => matrixOptions(['--trials=many'])).toThrow('--trials');
    expect(() => matrixOptions(['--queues=2'])).toThrow('--queues');
    expect(() => matrixOptions(['--nosuch'])).toThrow(/nosuch/);
  });

  it('are all in the usage, with every scenario and target', () => {
    expect(matrixOptions(['--help'])).toBeNull();
    for (const { name } of SCENARIOS) expect(USAGE).toContain(name);
    for (const name of TARGET_NAMES) expect(USAGE).toContain(name);
  });

  it('take no two scenarios by one name', () => {
    expect(new Set(SCENARIOS.map(({ name }) => name)).size).toBe(SCENARIOS.length);
  });
});
