// @module-tag no-server
import { createHash } from 'node:crypto';
import { BadRequestException, HttpException } from '@nestjs/common';
import { expect, onTestFinished, test, vi } from 'vitest';
import { z } from 'zod';
import { z as z3 } from 'zod/v3';
import { FailedJobs } from '../../lib/api/stored-jobs.js';
import { errorPatternOf, signatureOf } from '../../lib/api/inspect/index.js';
import { StepFailedException } from '../../lib/index.js';
import { formatErrorLine } from '../../lib/internal/format.js';
import { failureOf, summaryOf } from '../../lib/queue/index.js';

/** What differs between the jobs of one cause. */
const VALUES = ['ann', 'Bob - the\n\nbuilder', 'c'.repeat(9_000)];
const word = (value: string) => value.slice(0, 3);
const copies = <Item>(value: string, item: Item): Item[] => Array(Math.min(value.length, 200)).fill(item);
const unique = (cause: string) => `duplicate key value violates unique constraint "${cause}"`;
const CALL = 'Invalid `prisma.order.create()` invocation';

/** The messages have the layouts of Prisma 7, Drizzle 0.45, Knex 3 and MikroORM 6. */
const ERRORS: Record<string, (cause: string, value: string) => unknown> = {
  Prisma: (cause) =>
    new Error(`\n${CALL}:\n\n\nUnique constraint failed on the fields: (\`a\`,\`${cause}\`)`),
  'Prisma with a code frame and colors': (cause, value) =>
    new Error(
      `\n\u001B[31m${CALL} in\u001B[39m\n/${word(value)}/a.js:9:20\n\n  8 try {\n\u001B[1m→\u001B[22m 9 create(\nUnique constraint failed on the constraint: \`${cause}\``,
    ),
  'Prisma with arguments': (cause, value) =>
    new Error(
      `\n${CALL}:\n\n{\n  name: ${JSON.stringify(value)},\n+ a: String\n}\n\nArgument \`${cause}\` is missing.`,
    ),
  Zod: (cause, value) => z.array(z.object({ [cause]: z.string() })).safeParse(copies(value, {})).error,
  'Zod 3': (cause, value) => z3.object({ [cause]: z3.string().email() }).safeParse({ [cause]: value }).error,
  'an enum of Zod 3': (cause, value) =>
    z3.object({ [cause]: z3.enum(['a']) }).safeParse({ [cause]: word(value) }).error,
  Drizzle: (cause, value) =>
    new Error(`Failed query: insert into a\nvalues ${copies(value, '($1)')}\nparams: ${value}`, {
      cause: new Error(unique(cause)),
    }),
  Knex: (cause, value) =>
    new Error(`update "a" set b = b - 1 where c in (${copies(value, '$1')}) - ${unique(cause)}`),
  MikroORM: (cause, value) =>
    new Error(
      `insert into "a" values ('${value}') - ${unique(cause)}\n - detail: Key (b)=(${word(value)}) already exists.`,
    ),
  MySQL: (cause, value) => new Error(`Duplicate entry '${word(value)}' for key 'a.${cause}'`),
  Sequelize: (cause) =>
    Object.assign(new Error('Validation error'), {
      name: 'SequelizeUniqueConstraintError',
      original: new Error(unique(cause)),
    }),
  'a long wrapper': (cause) => new Error('fetch failed '.repeat(99), { cause: new Error(unique(cause)) }),
  AggregateError: (cause, value) =>
    new AggregateError(copies(value, cause).map((each) => new Error(unique(each)))),
  'a validation of Nest': (cause) => new BadRequestException([`field "${cause}" is empty`]),
  HttpException: (cause, value) => new HttpException({ code: cause, customer: value }, 402),
};

test.each(Object.entries(ERRORS))(
  'the errors of %s are grouped and previewed by their cause',
  (_, create) => {
    const inStep = (error: unknown) =>
      new StepFailedException('pay', Object.assign(new Error(), summaryOf(error)));
    for (const wrap of [(error: unknown) => error, inStep])
      for (const cause of ['line1', 'line2']) {
        const errors = VALUES.map((value) => summaryOf(wrap(create(cause, value))));
        expect([...new Set(errors.map((error) => errorPatternOf({ error })))]).toEqual([
          expect.stringContaining(cause),
        ]);
        for (const { name, message } of errors) {
          expect(formatErrorLine(name, message, 100)).toContain(cause);
          expect(formatErrorLine(name, message, 61)).toMatch(/^.{1,61}$/);
        }
      }
  },
);

test.each([
  ['Order 12 of a.b@example.test got HTTP 503.', 'Order * of * got HTTP 503.'],
  [
    'update failed - product P2002 has no discount code SAVE20',
    'update failed - product * has no discount code *',
  ],
  ['connect ECONNREFUSED 10.0.0.1:5432 ...v2', 'connect ECONNREFUSED *:* ...*'],
  ['Delete from CRM (north) failed - giving up', 'Delete from CRM (north) failed - giving up'],
  ['select a plan from the list - see docs', 'select a plan from the list - see docs'],
  ['Declined\nfor Ann', 'Declined'],
  ['P2002: order 7', 'P2002: order *'],
  ['Raw query failed. Code: `22P02`', 'Raw query failed. Code: `22P02`'],
])('the signature of %j is the hash of its pattern', (message, pattern) => {
  const hash = createHash('sha256').update(`Pay\nError: ${pattern}`).digest('hex');
  expect(signatureOf({ name: 'Pay', error: { name: 'Error', message } })).toBe(hash.slice(0, 12));
});

const ID = `${'a'.repeat(26)}471100`;

/** Each page takes `pageMs` on a fake clock. */
function failedJobs(counts: Record<string, number>, pageMs = 0, error = 'Declined') {
  let now = 0;
  const clock = vi.spyOn(performance, 'now').mockImplementation(() => now);
  onTestFinished(() => clock.mockRestore());
  const job = {
    id: ID,
    header: { v: 99 },
    body: '',
    failure: failureOf(error, 'fatal'),
    failedAt: new Date(),
  };
  const all = Object.entries(counts).flatMap(([queue, count]) =>
    Array.from({ length: count }, () => ({ ...job, queue })),
  );
  const listFailed = vi.fn(async ({ queue, limit, cursor = 0 }) => {
    now += pageMs;
    const rest = all.filter((each) => each.queue === (queue ?? each.queue)).slice(Number(cursor));
    return {
      jobs: rest.slice(0, limit),
      cursor: rest.length > limit ? String(Number(cursor) + limit) : null,
    };
  });
  const backend = {
    capabilities: { failedJobs: 'yes' },
    failedQueues: async () => Object.keys(counts),
    listFailed,
  };
  return { failed: new FailedJobs(backend as never), listFailed };
}

test.each([
  [0, true],
  [1_000, false],
])('a flood hides no other queue when a page takes %i ms', async (pageMs, isComplete) => {
  const summary = await failedJobs({ flood: 22_000, pay: 700 }, pageMs).failed.summary();
  expect(summary).toMatchObject({ isComplete, groups: [{ queue: 'flood' }, { queue: 'pay', count: 700 }] });
  expect(summary.groups[0]?.count === 22_000).toBe(isComplete);
});

test('long errors are read in small pages', async () => {
  const { failed, listFailed } = failedJobs({ pay: 200 }, 0, 'x'.repeat(8_000));
  await failed.summary();
  expect(listFailed.mock.lastCall?.[0].limit).toBeLessThan(100);
});

test.each([
  [' …471100 ', 1, 1],
  ['...A471100', 1, 1],
  [` ${ID} `, 1, 1],
  ['471100', 1, 0],
  ['…71100', 0, 0],
])('the text %j lists %i jobs by their id, and selects %i for deletion', async (text, listed, matched) => {
  const { failed } = failedJobs({ pay: 1 });
  expect((await failed.list({ filter: { text } })).jobs).toHaveLength(listed);
  expect(await failed.forgetMatching({ text }, { dryRun: true })).toMatchObject({ matched });
});
