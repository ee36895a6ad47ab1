import { once } from 'node:events';
import { createServer } from 'node:net';
import { expect, onTestFinished, test } from 'vitest';
import { countResults, lastLine } from '../../scripts/count-results.mjs';
import { chooseBackends, requireBackends } from '../../scripts/test-backends.mjs';

const file = (status: string, ...results: string[]) => ({
  status,
  assertionResults: results.map((result) => ({ status: result })),
});

const report = (testResults: object[], passed: number, failed: number) => ({
  testResults,
  numPassedTests: passed,
  numFailedTests: failed,
});

test('a run in which everything passed ends with 0', () => {
  const count = countResults(report([file('passed', 'passed', 'passed')], 2, 0), 0);
  expect(lastLine(count)).toEqual({ line: '2 passed, 0 failed', exitCode: 0 });
});

test('a failed test fails the run', () => {
  const count = countResults(report([file('failed', 'passed', 'failed')], 1, 1), 1);
  expect(lastLine(count)).toEqual({ line: '1 passed, 1 failed', exitCode: 1 });
});

test('a file that cannot be loaded fails the run although no test of it failed', () => {
  const count = countResults(report([file('passed', 'passed'), file('failed')], 1, 0), 1);
  expect(lastLine(count)).toEqual({ line: '1 passed, 1 failed', exitCode: 1 });
});

test('an error outside of every test fails the run', () => {
  const count = countResults(report([file('passed', 'passed')], 1, 0), 1);
  expect(lastLine(count)).toEqual({ line: '1 passed, 1 failed', exitCode: 1 });
});

test('a run without a test fails', () => {
  const count = countResults(report([], 0, 0), 0);
  expect(lastLine(count)).toEqual({ line: '0 passed, 0 failed', exitCode: 1 });
});

test('a missing server fails the run and names the variable to set', async () => {
  const server = createServer().listen(0, '127.0.0.1');
  onTestFinished(() => void server.close());
  await once(server, 'listening');
  const env = { KINETIS_TEST_POSTGRES_URL: `postgres://127.0.0.1:${server.address().port}` };
  await requireBackends(['memory', 'postgres'], env);

  await once(server.close(), 'close');
  await expect(requireBackends(['memory', 'postgres'], env)).rejects.toThrow('KINETIS_TEST_POSTGRES_URL');
});

test('a backend that the tier does not test is rejected', () => {
  expect(chooseBackends('redis', ['redis', 'sqs'])).toEqual(['redis']);
  expect(() => chooseBackends('redis,mysql', ['redis', 'sqs'])).toThrow('mysql');
});
