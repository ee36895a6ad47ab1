// @module-tag no-server
import { expect, test } from 'vitest';
import { clockFinding } from '../../lib/contract/findings.js';
import { mentions } from '../support/mentions.js';

test.each([
  ['the same', 10_000, 9_990, 10_010, 'ok', []],
  ['within the time of the question', 12_900, 10_000, 14_000, 'ok', []],
  ['ahead', 13_200, 9_990, 10_010, 'warning', [3.2, 'ahead']],
  ['behind', 5_000, 9_990, 10_010, 'warning', [5, 'behind']],
])('a clock that is %s', (_, serverMs, before, after, level, facts) => {
  const finding = clockFinding(serverMs, before, after);
  expect(finding).toMatchObject({
    topic: 'clock',
    level,
    message: expect.stringMatching(mentions(...facts)),
  });
  expect(finding.mend === null).toBe(level === 'ok');
});
