// @module-tag no-server
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { stripTypeScriptTypes } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';

/** A snapshot is built from one CommonJS file. */
function scriptOf(file: string): string {
  return stripTypeScriptTypes(readFileSync(file, 'utf8'))
    .replaceAll(/^import (.*) from ('.*');$/gm, 'const $1 = require($2);')
    .replaceAll(/^export /gm, '');
}

test('two processes from one start-up snapshot share no random text', () => {
  const cwd = mkdtempSync(join(tmpdir(), 'kinetis-snapshot-'));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  const main = `
    const draw = () => [randomText(9, 'hex'), uniqueText(), randomIdDigits()].join();
    draw();
    require('node:v8').startupSnapshot.addSerializeCallback(draw);
    require('node:v8').startupSnapshot.setDeserializeMainFunction(() => console.log(draw()));`;
  writeFileSync(join(cwd, 'main.js'), scriptOf('lib/internal/random.ts') + main);
  const node = (...args: string[]) =>
    execFileSync(process.execPath, ['--snapshot-blob=main.blob', ...args], { cwd, encoding: 'utf8' });
  node('--build-snapshot', 'main.js');
  expect(new Set([node(), node()].flatMap((line) => line.trim().split(','))).size).toBe(6);
});
