// @module-tag no-server
import { expect, test } from 'vitest';
import { areUniform } from '../../lib/contract/store.js';
import { newJob } from '../support/backends/jobs.js';

test('jobs that differ in id and body are alike', () => {
  expect(areUniform([newJob(), newJob({ args: { to: 'a' } })])).toBe(true);
});

test.each(Object.keys(newJob().header))('jobs that differ in %s of their headers are not', (field) => {
  const job = newJob();
  expect(areUniform([job, job, { ...job, header: { ...job.header, [field]: 7 } }])).toBe(false);
});

test.each([{ queue: 'other' }, { delaySeconds: 1 }])('nor is one with %j', (shape) => {
  expect(areUniform([newJob(), newJob(shape)])).toBe(false);
});

test('a job with a unique key is like none, since it may be a duplicate', () => {
  expect(areUniform([newJob({ uniqueKey: 'a'.repeat(64) })])).toBe(false);
});
