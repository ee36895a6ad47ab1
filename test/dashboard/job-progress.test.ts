// @module-tag no-server
import { expect, test } from 'vitest';
import { progressBarOf } from '../../lib/dashboard/job-progress.js';

test.each([
  [0, 0],
  [42, 0.42],
  [0.42, 0.42],
  [100, 1],
  ['3/10', 0.3],
  ['3 of 10', 0.3],
  ['0.5%', 0.005],
  [{ done: 3, total: 10 }, 0.3],
  [{ current: 3, max: 10 }, 0.3],
  [{ step: 3, of: 10 }, 0.3],
  [{ page: 3, totalPages: 10 }, 0.3],
  [{ rows_processed: 3, total_rows: 10 }, 0.3],
  [{ percent: 1 }, 0.01],
  [{ progress: 42 }, 0.42],
])('the progress %j fills %d of its bar', (value, share) => {
  expect(progressBarOf(value).share).toBeCloseTo(share, 5);
});

test.each(
  [
    1,
    -1,
    101,
    'uploading',
    '03/2030',
    '11/10',
    [3, 10],
    { done: 3 },
    { done: 0, total: 0 },
    { page: 3, total: 500 },
    { failed: 3, total: 10 },
    { filesDone: 3, totalBytes: 10 },
    { retries: 1, maxRetries: 3 },
    { done: 1, current: 5, total: 10 },
  ].map((value) => [value]),
)('the progress %j gets no bar, which could mislead', (value) => {
  expect(progressBarOf(value)).toBeNull();
});

test('the other fields of a fraction stay visible', () => {
  expect(progressBarOf({ done: 3, total: 10, stage: 'upload' }).rest).toEqual({ stage: 'upload' });
});
