// @module-tag no-server
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { expect, onTestFinished, test, vi } from 'vitest';
import { killProcessTrees } from '../../lib/internal/process-tree.js';
import { isRunning, untilEnded } from '../support/processes/running.js';

/** It starts a program in a new session, and a shell whose own program is an orphan in the script's group. */
const SCRIPT = `
  const { spawn, execSync } = require('node:child_process');
  process.title = 'odd) 1 1 (name';
  const { pid } = spawn('sleep', ['60'], { detached: true, stdio: 'ignore' });
  const orphan = Number(execSync('sleep 60 >/dev/null 2>&1 & echo $!'));
  console.log(JSON.stringify([pid, orphan]));`;

async function startTree() {
  const root = spawn(process.execPath, ['-e', SCRIPT], {
    detached: true,
    stdio: ['ignore', 'pipe', 'ignore'],
  });
  onTestFinished(() => killProcessTrees([root.pid!]));
  return [root.pid!, ...JSON.parse(String(await once(root.stdout, 'data')))];
}

// The `ps` of Linux understands the options for macOS.
test.each(['linux', 'darwin'] as const)(
  'on %s, a tree ends with all its groups, and no other',
  async (platform) => {
    const [tree, other] = await Promise.all([startTree(), startTree()]);
    const mock = vi.spyOn(process, 'platform', 'get').mockReturnValue(platform);
    killProcessTrees([tree[0]]);
    mock.mockRestore();
    await Promise.all(tree.map((pid) => untilEnded(pid)));
    expect(other.filter(isRunning)).toEqual(other);
  },
);
