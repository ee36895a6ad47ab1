// @module-tag no-server
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { createServer } from 'node:net';
import { expect, onTestFinished, test } from 'vitest';
import { countResults, lastLine } from '../../../scripts/count-results.mjs';
import { chooseBackends, requireBackends } from '../../../scripts/test-backends.mjs';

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

test.each(['SIGINT', 'SIGTERM', 'SIGHUP', 'exit'] as const)(
  'a contained run leaves no process and no temporary file after %s',
  async (end) => {
    // The server ignores Ctrl-C. It outlives the test's timeout, but not for long.
    const server = `process.on('SIGINT', () => {}); setTimeout(() => {}, 120_000); process.send('ready')`;
    const tests = `
      const options = { stdio: ['ignore', 'inherit', 'inherit', 'ipc'] };
      child_process.spawn(process.execPath, ['-e', ${JSON.stringify(server)}], options).on('message', () => {
        console.log(os.tmpdir());
        if (${end === 'exit'}) process.exit();
      });`;
    const runner = `import('./scripts/run.mjs').then((run) => run.runNodeContained(['-e', process.argv[1]]))`;
    const child = spawn(process.execPath, ['-e', runner, tests], { stdio: ['ignore', 'pipe', 'inherit'] });
    // All three processes share the output pipe, so it closes only when the last one has exited.
    const closed = once(child, 'close');
    const [folder] = await once(child.stdout, 'data');
    if (end !== 'exit') child.kill(end);

    expect(await closed).toEqual(end === 'exit' ? [0, null] : [null, end]);
    expect(existsSync(String(folder).trim())).toBe(false);
  },
);
