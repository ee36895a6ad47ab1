// @module-tag no-server
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { build } from 'rolldown';
import { expect, onTestFinished, test } from 'vitest';

/** A snapshot is built from one CommonJS file. */
async function scriptOf(input: string): Promise<string> {
  const { output } = await build({ input, platform: 'node', write: false, output: { format: 'cjs' } });
  return `const exports = {};\n${output[0].code}`;
}

test('two processes from one start-up snapshot share no random text', async () => {
  const cwd = mkdtempSync(join(tmpdir(), 'kinetis-snapshot-'));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  const main = `
    const draw = () => [randomText(9, 'hex'), uniqueText(), randomIdDigits()].join();
    draw();
    require('node:v8').startupSnapshot.addSerializeCallback(draw);
    require('node:v8').startupSnapshot.setDeserializeMainFunction(() => console.log(draw()));`;
  writeFileSync(join(cwd, 'main.js'), (await scriptOf('lib/internal/random.ts')) + main);
  const node = (...args: string[]) =>
    execFileSync(process.execPath, ['--snapshot-blob=main.blob', ...args], { cwd, encoding: 'utf8' });
  node('--build-snapshot', 'main.js');
  expect(new Set([node(), node()].flatMap((line) => line.trim().split(','))).size).toBe(6);
});
