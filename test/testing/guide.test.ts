// @module-tag no-server
// @module-tag release
// Slow: the child process compiles the library from its source.
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';

test('the helpers work under node:test, where nothing of vitest is loaded', async () => {
  const args = ['--import', './test/support/typescript-loader.mjs', '--test-reporter=tap'];
  // A runner that finds this variable takes itself for the child of another.
  const env = { ...process.env, NODE_TEST_CONTEXT: undefined, REDIS_URL: undefined };
  const { stdout } = await promisify(execFile)(
    process.execPath,
    [...args, 'test/testing/guide/under-node.ts'],
    { env },
  );
  expect(stdout).toContain('# pass 1');
  expect(stdout).toContain('# fail 0');
}, 120_000);
