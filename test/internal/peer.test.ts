// @module-tag no-server
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import ts from 'typescript';
import { expect, onTestFinished, test, vi } from 'vitest';
import { importPeer, installedVersion, isInRange } from '../../lib/internal/peer.js';
import { mentions } from '../support/mentions.js';

class PeerError extends Error {}

const peer = (name: string, supported: string) => ({
  name,
  supported,
  neededBy: 'x()',
  Exception: PeerError,
});

test.each([
  ['6.12.3', '^5 || ^6', true],
  ['7.0.0', '^5 || ^6', false],
  ['4.3.0+2.g1a2b3c', '>=4.3', true],
  ['unknown', '>=4.3', false],
  ['6.0.0-beta.1', '^6', true],
])('%s in %s is %s', (version, range, expected) => {
  expect(isInRange(version, range)).toBe(expected);
});

test('an unsupported version is not loaded, and the error names both versions', async () => {
  const load = vi.fn();
  const error = await importPeer(peer('vitest', '^0.1 || ^0.2'), load).catch((thrown) => thrown);
  expect(error).toBeInstanceOf(PeerError);
  expect(error.message).toMatch(mentions('^0.1 || ^0.2', installedVersion('vitest')));
  expect(load).not.toHaveBeenCalled();
});

test('a missing package is reported with the command that installs it', async () => {
  const cause = new Error('not found');
  await expect(importPeer(peer('absent', '^5 || ^6'), () => Promise.reject(cause))).rejects.toMatchObject({
    message: expect.stringContaining('npm install "absent@^6"'),
    cause,
  });
});

test('an installed package that fails to load is reported with the reason', async () => {
  const loading = importPeer(peer('vitest', '>=1'), () => Promise.reject(new Error('no native binding')));
  await expect(loading).rejects.toThrow('no native binding');
  await expect(loading).rejects.not.toThrow('npm install');
});

test('a package whose version is unknown is loaded', async () => {
  expect(await importPeer(peer('absent', '^1'), async () => 'module')).toBe('module');
});

test.each([
  [
    'the copy next to the library',
    'node_modules/.pnpm/q/node_modules/queue/internal/peer.js',
    '{"version":"5.1.0"}',
    '5.1.0',
  ],
  [
    'null for an unreadable manifest',
    'node_modules/.pnpm/q/node_modules/queue/internal/peer.js',
    '{',
    'null',
  ],
  ['null in a bundle', 'dist/main.js', '{"version":"5.1.0"}', 'null'],
])('compiled to CommonJS, installedVersion() returns %s', (_, file, manifest, expected) => {
  const folder = mkdtempSync(join(tmpdir(), 'kinetis-peer-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const source = readFileSync(new URL('../../lib/internal/peer.ts', import.meta.url), 'utf8');
  const files = {
    [file]: `${ts.transpile(source, { module: ts.ModuleKind.CommonJS })}; console.log(installedVersion('client'));`,
    'node_modules/.pnpm/q/node_modules/client/package.json': manifest,
    'node_modules/client/package.json': '{"version":"4.0.0"}',
  };
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, path)), { recursive: true });
    writeFileSync(join(folder, path), text);
  }
  // NODE_PATH lets the copy find semver.
  const env = { NODE_PATH: resolve('node_modules') };
  expect(execFileSync(process.execPath, [file], { cwd: folder, env, encoding: 'utf8' }).trim()).toBe(
    expected,
  );
});
