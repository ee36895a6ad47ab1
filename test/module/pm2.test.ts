// @module-tag no-server
// The release step `programs` runs PM2 itself.
import { afterEach, expect, test, vi } from 'vitest';
import { mainScript } from '../../lib/module/worker/pm2.js';

const { argv } = process;
const [CLUSTER, FORK] = ['/pm2/lib/ProcessContainer.js', '/pm2/lib/ProcessContainerFork.js'];
const FLAGS = ['--queue=a,b', '--once'];
const RUNTIME = ['start', 'worker.js', '-i', '1', '--', ...FLAGS];

afterEach(() => {
  process.argv = argv;
  vi.unstubAllEnvs();
});

test.each([
  [
    'by an npm that PM2 runs',
    ['/app/worker.js', ...FLAGS],
    '/bin/npm',
    'run,worker',
    '/app/worker.js',
    FLAGS,
  ],
  ['in fork mode', [FORK, ...FLAGS], '/app/worker.js', FLAGS.join(), '/app/worker.js', FLAGS],
  ['from TypeScript in fork mode', [FORK], '/app/worker.ts', undefined, FORK, []],
  ['in cluster mode', [CLUSTER, ...FLAGS], '/app/worker.js', FLAGS.join(), '/app/worker.js', FLAGS],
  [
    'by pm2-runtime',
    [CLUSTER, ...RUNTIME, ...FLAGS],
    '/app/worker.js',
    FLAGS.join(),
    '/app/worker.js',
    FLAGS,
  ],
  [
    'by pm2-runtime without flags',
    [CLUSTER, 'start', 'worker.js'],
    '/app/worker.js',
    undefined,
    '/app/worker.js',
    [],
  ],
])('a worker that was started %s finds its file and its flags', (_, given, script, joined, path, args) => {
  process.argv = ['node', ...given];
  vi.stubEnv('pm_exec_path', script).stubEnv('args', joined);
  expect(mainScript()).toEqual({ path, args });
});
