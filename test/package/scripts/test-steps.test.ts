// @module-tag no-server
import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { chooseSteps, inKinds, listSteps, summaryOf } from '../../../scripts/test-steps.mjs';
import { TIERS } from '../../../scripts/test-tiers.mjs';
import { matches } from '../../docs/pages.js';

const kind = (...names: string[]) => ({
  title: 'A title',
  steps: Object.fromEntries(names.map((name) => [name, () => null])),
});

const tier = inKinds({ slow: kind('tagged', 'alone'), long: kind('soak', 'faults') });

test.each([
  [undefined, ['tagged', 'alone', 'soak', 'faults']],
  ['alone', ['alone']],
  ['long', ['soak', 'faults']],
  ['faults,slow', ['faults', 'tagged', 'alone']],
  ['alone,slow,tagged,slow', ['alone', 'tagged']],
])('--step=%s runs each of %j once', (option, steps) => {
  expect(chooseSteps(option, tier)).toEqual(steps);
});

test.each(['quick', 'constructor', ''])('--step rejects "%s", and lists what it accepts', (name) => {
  expect(() => chooseSteps(`slow,${name}`, tier)).toThrow(listSteps(tier));
});

test('a tier without kinds accepts only its own steps', () => {
  expect(chooseSteps('package', TIERS.servers)).toEqual(['package']);
  expect(() => chooseSteps('slow', TIERS.servers)).toThrow('slow');
});

test('a step cannot be in two kinds, and a kind cannot take the name of a step', () => {
  expect(() => inKinds({ slow: kind('soak'), long: kind('soak') })).toThrow('soak');
  expect(() => inKinds({ slow: kind('tagged'), versions: kind('versions') })).toThrow('versions');
});

test('the summary adds up the steps of each kind that ran', () => {
  const results = [
    { name: 'faults', minutes: 2, passed: 5, failed: 1 },
    { name: 'soak', minutes: 1.5, passed: 3, failed: 0 },
  ];
  expect(summaryOf(results, tier).map((line) => matches(line, /^ *\w+|[\d.]+/g))).toEqual([
    ['  long', '3.5', '8', '1'],
    ['    faults', '2.0', '5', '1'],
    ['    soak', '1.5', '3', '0'],
  ]);
});

test('the table in CONTRIBUTING.md has the steps of each kind of the release tier', () => {
  const rows = matches(readFileSync('CONTRIBUTING.md', 'utf8'), /^\|([^|]+\|[^|]+)\|/gm);
  const names = rows.map((firstTwoCells) => matches(firstTwoCells, /`([\w-]+)`/g));
  for (const [name, { steps }] of Object.entries(TIERS.release.kinds))
    expect(names).toContainEqual([name, ...Object.keys(steps)]);
});
