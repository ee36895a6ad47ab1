// @module-tag no-server
// The history counts failures. A job that an operator retries can fail again, and is still one job.
import { expect, test } from 'vitest';
import { useVirtualTime } from '../support/time.js';
import { range } from '../support/worker/client.js';
import { pass, stage } from './incident-stage.js';

useVirtualTime();

async function findingAfter(failing, retries) {
  const { push, work, admin } = await stage();
  await push('0', 20);
  await push('fail', failing, { maxAttempts: 1 });
  await work(7);
  for (const _ of range(retries)) await admin.failed.retryAll().then(() => pass(7));
  return (await admin.findings()).find(({ example }) => example);
}

const jobCountsIn = ({ message }) =>
  [...message.matchAll(/(\d+) (?:failed )?jobs?\b/g)].map(([, n]) => Number(n));

test.each([
  [4, 0],
  [4, 2],
  [60, 0],
  [60, 1],
])('%i jobs that failed are as many after %i retries that failed too', async (failing, retries) => {
  const finding = await findingAfter(failing, retries);
  expect(finding).toMatchObject({ cause: 'failing' });
  expect(jobCountsIn(finding)[0]).toBe(failing);
  expect(finding.message).toContain(`${failing * (retries + 1)} failures`);
});

test('one stray failure stays a note when its retries fail too', async () => {
  const finding = await findingAfter(1, 2);
  expect([finding.level, jobCountsIn(finding)[0]]).toEqual(['ok', 1]);
});
