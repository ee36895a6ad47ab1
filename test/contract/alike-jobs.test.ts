import { expect, test } from 'vitest';
import { areAlike } from '../../lib/contract/store.js';
import { newJob } from '../support/new-job.js';

test('jobs that differ in id and body are alike', () => {
  expect(areAlike([newJob(), newJob({ args: { to: 'a' } })])).toBe(true);
});

test.each(Object.keys(newJob().header))('jobs that differ in %s of their headers are not', (field) => {
  const job = newJob();
  expect(areAlike([job, job, { ...job, header: { ...job.header, [field]: 7 } }])).toBe(false);
});

test.each([{ queue: 'other' }, { delaySeconds: 1 }])('nor is one with %j', (shape) => {
  expect(areAlike([newJob(), newJob(shape)])).toBe(false);
});

test('a job with a unique key is like none, since it may be a duplicate', () => {
  expect(areAlike([newJob({ uniqueKey: 'a'.repeat(64) })])).toBe(false);
});
