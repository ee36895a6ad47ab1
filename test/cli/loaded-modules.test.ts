// @module-tag no-server
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { sqliteStore } from './support/sqlite-store.js';

const REPORT_MODULES = `
  import { registerHooks } from 'node:module';
  registerHooks({ load: (url, context, next) => (console.error('loaded', url), next(url, context)) });`;

/** Runs the built CLI, and returns its packages and the files of the library, as it has loaded them. */
async function loadedBy(argv: readonly string[], env: Record<string, string | undefined> = {}) {
  const hook = `--import=data:text/javascript,${encodeURIComponent(REPORT_MODULES)}`;
  const { stderr } = await promisify(execFile)(process.execPath, [hook, 'dist/lib/cli/bin.js', ...argv], {
    env,
  });
  const namesIn = (pattern: RegExp) => [...new Set(stderr.matchAll(pattern).map(([, name]) => name))];
  return {
    packages: namesIn(/^loaded .*\/node_modules\/((?:@[^/]+\/)?[^/]+)/gm),
    files: namesIn(/^loaded .*\/dist\/lib\/(?:chunks\/)?(.+)\.js$/gm),
  };
}

test.each(['--version', '--help'])('%s loads no package, no backend and no command', async (flag) => {
  const { packages, files } = await loadedBy([flag]);
  expect(packages).toEqual([]);
  expect(files).toContain('cli/bin');
  expect(
    files.filter((file) => !/^(cli|internal|bundler-helpers)\b/.test(file) || file.includes('commands')),
  ).toEqual([]);
});

test('a command loads its own backend, and neither other backends nor unrelated commands', async () => {
  const { env } = await sqliteStore();
  const { packages, files } = await loadedBy(['stats'], env);
  expect(files).toEqual(expect.arrayContaining(['cli/commands/stats', 'backends/sql']));
  const unrelated =
    /^(backends\/(redis|rabbitmq|sqs)$|bullmq|dashboard|cli\/commands\/(doctor|failed|bullmq))/;
  expect(files.filter((file) => unrelated.test(file))).toEqual([]);
  expect(packages.filter((name) => /^(pg|mysql2|ioredis|amqplib|@aws-sdk\/.*|jiti)$/.test(name))).toEqual([]);
});
