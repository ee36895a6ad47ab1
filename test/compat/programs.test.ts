import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { current, findAll, readAll, releasedSource } from './versions.js';

const tool = (path: string) => fileURLToPath(new URL(`../../node_modules/${path}`, import.meta.url));

describe('released programs compile against the current package', () => {
  beforeAll(async () => {
    for (const path of ['sample', 'test', 'tsconfig.base.json']) {
      cpSync(join(releasedSource, path), join(current.folder, path), { recursive: true });
    }
    const pages = readAll(join(releasedSource, 'docs'), '.md').join('\n');
    const tsconfig = {
      extends: './tsconfig.base.json',
      compilerOptions: { rootDir: '.', outDir: 'out' },
      include: ['sample', 'test/guide', ...findAll(pages, /<!-- file: (\S+\.ts)\b/g)],
    };
    writeFileSync(join(current.folder, 'tsconfig.json'), JSON.stringify(tsconfig));
    await current.node([tool('typescript/bin/tsc')]);
  });

  test('the sample takes a request and its worker runs the job', async () => {
    await current.node(['out/sample/migrate.js']);
    const web = spawn(process.execPath, ['out/sample/main.js'], {
      cwd: current.folder,
      env: { PORT: '0' },
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    const exited = once(web, 'exit');
    onTestFinished(async () => {
      web.kill('SIGKILL');
      await exited;
    });
    let address: string | undefined;
    for await (const line of createInterface(web.stdout)) {
      address = /^Listening on (\S+)/.exec(line)?.[1];
      if (address !== undefined) break;
    }
    const body = new URLSearchParams({ name: 'Ada', email: 'ada@example.com' });
    const response = await fetch(`${address}/registrations`, { method: 'POST', body });
    expect(response.status).toBe(201);

    await current.node(['out/sample/worker.js', '--queue=mail', '--max-jobs=1']);
    expect(readFileSync(join(current.folder, 'var/outbox.log'), 'utf8')).toContain('ada@example.com');
  });

  test.for([
    ['the guide examples pass their tests', 'test/guide/*.test.js'],
    ['the examples of the testing guide pass', 'test/testing/guide/*.test.js'],
    ['the custom backend passes the conformance suite', 'test/conformance/own-backend/under-vitest.js'],
  ])('%s', async ([, files]) => {
    const config = { test: { include: [`out/${files}`], testTimeout: 120_000, hookTimeout: 120_000 } };
    writeFileSync(join(current.folder, 'vitest.config.js'), `export default ${JSON.stringify(config)};`);
    await current.node([tool('vitest/vitest.mjs'), 'run', '--reporter=dot', '--no-isolate']);
  });
});
