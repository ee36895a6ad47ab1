import assert from 'node:assert/strict';
import { inspect, isDeepStrictEqual } from 'node:util';
import { InvalidQueueArgumentException, QueuedJob } from '../../contract/index.js';
import { eachPage } from '../../internal/each-page.js';
import type { ReserveResult } from '../../queue/index.js';

/** A longer value is shortened in a message. The error still has all of it. */
const LONGEST_SHOWN = 300;

/** Compares deeply. `what` names the value in the message. */
export function expectSame<T>(actual: unknown, expected: T, what: string): asserts actual is T {
  if (isDeepStrictEqual(actual, expected)) return;
  throw new assert.AssertionError({
    message: `Wrong result for ${what}: expected ${shown(expected)}, but got ${shown(actual)}.`,
    actual,
    expected,
    operator: 'expectSame',
    stackStartFn: expectSame,
  });
}

/** Compares one field of each entry, in order. */
export function expectEach<Entry, Field extends keyof Entry & string>(
  entries: readonly Entry[],
  field: Field,
  expected: readonly unknown[],
): void {
  const values = entries.map((entry) => entry[field]);
  expectSame(values, expected, `the ${field} of each entry`);
}

/** Follows the cursors of a list in small pages, and returns all entries. */
export async function allPages<Page extends { readonly cursor: string | null }, Entry>(
  list: (query: { limit: number; cursor?: string }) => Promise<Page>,
  entriesOf: (page: Page) => readonly Entry[],
  limit = 3,
): Promise<Entry[]> {
  const entries: Entry[] = [];
  for await (const page of eachPage((start) => list({ limit, ...start }))) {
    assert.ok(entriesOf(page).length <= limit, 'A page must not exceed its limit.');
    entries.push(...entriesOf(page));
  }
  return entries;
}

function shown(value: unknown): string {
  const text = inspect(value, { depth: 4, breakLength: Infinity, maxArrayLength: 30, maxStringLength: 200 });
  return text.length > LONGEST_SHOWN ? `${text.slice(0, LONGEST_SHOWN)}…` : text;
}

export function expectInvalid(call: () => Promise<unknown>): Promise<void> {
  return assert.rejects(call, InvalidQueueArgumentException);
}

export function textOf(job: QueuedJob): string {
  return String(job.args['text']);
}

/** The text of each job, or the class name of a result that is not a job. */
export function textsOf(results: readonly ReserveResult[]): string[] {
  return results.map((result) => (result instanceof QueuedJob ? textOf(result) : result.constructor.name));
}

export function jobOf(result: ReserveResult | undefined): QueuedJob {
  assert.ok(result instanceof QueuedJob, `Expected a job, but got ${result?.constructor.name ?? 'none'}.`);
  return result;
}

export function jobsOf(results: readonly ReserveResult[]): QueuedJob[] {
  return results.map(jobOf);
}

export function withText(jobs: readonly QueuedJob[], text: string): QueuedJob {
  const job = jobs.find((candidate) => textOf(candidate) === text);
  assert.ok(job !== undefined, `Expected the job "${text}", but got ${jobs.map(textOf).join(', ')}.`);
  return job;
}

export function at<T>(list: readonly T[], index: number): T {
  const entry = list[index];
  assert.ok(entry !== undefined, `Expected at least ${index + 1} entries, but got ${list.length}.`);
  return entry;
}
