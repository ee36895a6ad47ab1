// @module-tag no-server
import { createRequire } from 'node:module';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { Queue } from '../../lib/bullmq.js';
import { cronDifferenceOf, newerCronSyntaxOf } from '../../lib/bullmq/schedulers/cron-difference.js';
import { memory } from '../../lib/index.js';

const require = createRequire(import.meta.url);
const parseInBullmq5 = createRequire(require.resolve('bullmq-5'))('cron-parser').parseExpression;
const parseHere = require('cron-parser').CronExpressionParser.parse;

/** The patterns that a warning suggests, after the one that it is about. */
const suggestionsIn = (text: string | null) =>
  [...(text ?? '').matchAll(/"(.+?)"/g)].slice(1).map(([, each]) => each);

describe('cron patterns of BullMQ 5', () => {
  test.each([
    ['0 3 */1 * 1', '0 3 * * 1', '0 3 * * *'],
    ['0 0 3 1-31 * THU', '0 0 3 * * THU', '0 0 3 * * *'],
    ['0 3 1-30 4 1', '0 3 * 4 1', '0 3 * 4 *'],
    ['0 3 15 * 1-7', '0 3 15 * *', '0 3 * * *'],
    ['0 3 * * 2/2', '0 3 * * 0,2,4,6', '0 3 * * 2,4,6'],
  ])('%s means %s there, and %s here', async (pattern, theirs, ours) => {
    expect(suggestionsIn(await cronDifferenceOf(pattern))).toEqual([theirs, ours]);
  });

  test.each([
    '@daily',
    '*/5 * * * *',
    '0 3 */1 * *',
    '0 3 ? * MON-THU',
    '0 3 1,15 * 1',
    '0 3 * * 1#2',
    '0 3 * * */2',
    '0 3 */1 * */1',
  ])('%s causes no warning', async (pattern) => {
    expect([await cronDifferenceOf(pattern), newerCronSyntaxOf(pattern)]).toEqual([null, null]);
  });

  test.each(['@weekdays', 'H 3 * * 1', '0 ? * * *'])('%s is reported as too new', (pattern) => {
    expect(() => parseInBullmq5(pattern)).toThrow();
    expect(newerCronSyntaxOf(pattern)).toContain(pattern);
  });

  test('an upsert warns once', async () => {
    const warn = vi.spyOn(process, 'emitWarning').mockReturnValue();
    onTestFinished(() => warn.mockRestore());
    const queue = new Queue('reports', { connection: memory() });
    onTestFinished(() => queue.close());
    for (const id of ['a', 'b']) await queue.upsertJobScheduler(id, { pattern: '7 3 */1 * 1' });
    expect(warn.mock.calls).toEqual([[expect.stringContaining('7 3 * * 1'), 'KinetisQueueWarning']]);
  });

  test('it warns exactly if the two parsers disagree', { tags: ['release'], timeout: 300_000 }, async () => {
    const runsOf = (parse: typeof parseHere, pattern: string): string => {
      // In this year, February begins and ends on a Sunday.
      const expression = parse(pattern, { tz: 'UTC', currentDate: '2032-01-31', endDate: '2032-05-01' });
      const runs = expression.take?.(100) ?? expression.iterate(100);
      return runs.map((run) => run.getTime()).join();
    };
    const weekdays = '* */1 */2 1 7 0-6 1-7 1/1 1/2 TUE/2 1-7/4 1-5/2 0,2/2 5L 1,7L 1#2'.split(' ');
    for (const dates of '* ? */1 */2 1-28 1-29 1-30 2-31 1-30,L L 10 15'.split(' ')) {
      for (const pattern of weekdays.flatMap((each) => [
        `0 0 ${dates} 2-4 ${each}`,
        `0 0 ${dates} 2 ${each}`,
      ])) {
        const differs = runsOf(parseHere, pattern) !== runsOf(parseInBullmq5, pattern);
        expect.soft((await cronDifferenceOf(pattern)) !== null, pattern).toBe(differs);
      }
    }
  });
});
