// @module-tag no-server
import { runInNewContext } from 'node:vm';
import { expect, test } from 'vitest';
import { defineJob, JobDeclarationException, JobHandler } from '../../lib/index.js';
import { chunkHandler } from '../../lib/jobs/index.js';

const error = new Error('down');
const fulfilled = (value?: unknown) => ({ status: 'fulfilled', value });
const rejected = (reason: unknown) => ({ status: 'rejected', reason });
const call = (handle: (jobs: object[]) => unknown) =>
  chunkHandler('index()', { size: 2, waitSeconds: 1 }, handle).call([{ id: 1 }, { id: 2 }], []);

test('returning nothing succeeds for every job, even if the handler empties its array', async () => {
  expect(await call((jobs) => void jobs.splice(0))).toEqual([fulfilled(), fulfilled()]);
});

test('an Error fails only its job, and anything else is a result', async () => {
  const foreign = runInNewContext('new Error()');

  expect(await call(async () => [error, 2])).toEqual([rejected(error), fulfilled(2)]);
  expect(await call(() => [null, foreign])).toEqual([fulfilled(null), rejected(foreign)]);
  expect(await call(() => [Promise.reject(error), Promise.resolve(2)])).toEqual([
    rejected(error),
    fulfilled(2),
  ]);
});

test('the entries of Promise.allSettled() are outcomes, and not results', async () => {
  const payment = { status: 'rejected', reason: 'no funds', id: 7 };
  expect(await call(() => Promise.allSettled([Promise.reject('no'), payment]))).toEqual([
    rejected('no'),
    fulfilled(payment),
  ]);
});

test('a throw fails every job', async () => {
  expect(
    await call(() => {
      throw error;
    }),
  ).toEqual([rejected(error), rejected(error)]);
});

test.for([
  () => null,
  () => 'ab',
  () => [1],
  () => [1, 2, 3],
  (jobs: object[]) => [...jobs, jobs.push(jobs.shift()!)].slice(1),
])('results that cannot be matched to the jobs fail them all: %s', async (handle) => {
  const failure = rejected(expect.any(JobDeclarationException));

  expect(await call(handle)).toEqual([failure, failure]);
});

test.for([
  null,
  10,
  {},
  { size: 0 },
  { size: 1.5 },
  { size: 10_001 },
  { size: 1, waitSeconds: -1 },
  { size: 1, waitSeconds: 61 },
  { size: 1, wait: 1 },
])('the options %o are rejected', (options) => {
  const decorate = JobHandler(defineJob('index'), { chunk: options as never });
  expect(() => decorate({ index() {} }, 'index', {} as never)).toThrow(JobDeclarationException);
});
