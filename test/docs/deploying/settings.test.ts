// @module-tag no-server
// The settings of the deployment files whose effect the replay in the release step nest-new cannot observe.
import { spawnSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { parse } from 'yaml';
import { WORKER_OPTIONS } from '../../../lib/module/configuration/worker-options.js';
import { temporaryFolder } from '../../support/sql/sqlite-queue.js';

const unit = readFileSync('docs/deploying/shop-worker@.service', 'utf8');
const settings = new Map(
  [...unit.matchAll(/^(\w+)=(.*)$/gm)].map(([, name = '', value = '']) => [name, value]),
);

test('Kubernetes gives a stopping worker 10 s more than the shutdown timeout', () => {
  const { spec } = parse(readFileSync('docs/deploying/kubernetes/worker.yaml', 'utf8')).spec.template;
  expect(spec.terminationGracePeriodSeconds).toBe(WORKER_OPTIONS.shutdownTimeoutSeconds.default + 10);
});

test('the unit signals the worker alone, and gives it 10 s more than the shutdown timeout', () => {
  expect(settings.get('KillMode')).toBe('mixed');
  expect(settings.get('KillSignal')).toBe('SIGTERM');
  const { default: fallback } = WORKER_OPTIONS.shutdownTimeoutSeconds;
  expect(settings.get('TimeoutStopSec')).toBe(String(fallback + 10));
});

test('the unit restarts the worker unless its configuration is invalid', () => {
  expect(settings.get('Restart')).toBe('always');
  expect(settings.get('RestartPreventExitStatus')).toBe('64');
});

// Needs a program other than Node.
test('systemd accepts the unit', { tags: ['release'] }, () => {
  const folder = temporaryFolder();
  onTestFinished(() => folder.remove());
  const file = join(folder.path, 'shop-worker@.service');
  // The only thing that it looks for on this machine.
  writeFileSync(file, unit.replace('/usr/bin/node', process.execPath));
  const { error, status, stderr } = spawnSync('systemd-analyze', ['verify', '--man=no', file], {
    encoding: 'utf8',
  });
  expect(error, 'systemd-analyze must be on the PATH').toBeUndefined();
  expect({ status, stderr }).toEqual({ status: 0, stderr: '' });
});
