// @module-tag no-server
// @module-tag release
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import ts from 'typescript';
import { beforeAll, describe, expect, onTestFinished, test } from 'vitest';

// The programs are inside the project, so that they can import the package by its name.
const build = join(import.meta.dirname, '../../build');
const tools = join(build, 'compilers');
const load = createRequire(join(tools, 'package.json'));

// They are not dev dependencies, because an install from git would download them too.
beforeAll(() => {
  mkdirSync(tools, { recursive: true });
  execFileSync('npm', [
    'install',
    '--prefix',
    tools,
    '--ignore-scripts',
    '--no-audit',
    '@swc/core@1',
    'esbuild@0.28',
  ]);
}, 120_000);

const COMPILERS: Record<string, (source: string, esm: boolean) => string> = {
  tsc: (source, esm) =>
    ts.transpile(source, {
      target: ts.ScriptTarget.ES2021,
      module: esm ? ts.ModuleKind.ESNext : ts.ModuleKind.CommonJS,
      experimentalDecorators: true,
      emitDecoratorMetadata: true,
    }),
  SWC: (source, esm) =>
    load('@swc/core').transformSync(source, {
      module: { type: esm ? 'es6' : 'commonjs' },
      jsc: {
        target: 'es2021',
        parser: { syntax: 'typescript', decorators: true },
        transform: { legacyDecorator: true, decoratorMetadata: true },
      },
    }).code,
  'esbuild, minified': (source, esm) =>
    load('esbuild').transformSync(source, {
      loader: 'ts',
      target: 'es2021',
      format: esm ? 'esm' : 'cjs',
      minify: true,
      tsconfigRaw: { compilerOptions: { experimentalDecorators: true } },
    }).code,
};

const application = (providers: string, main: string): string => `
  import { Module } from '@nestjs/common';
  import { NestFactory } from '@nestjs/core';
  import { KinetisQueueModule, Queue } from '@kinetis/nestjs-queue';
  import { sql } from '@kinetis/nestjs-queue/sql';
  @Module({
    imports: [KinetisQueueModule.forRoot({ connections: { default: sql({ url: 'sqlite:queue.sqlite' }) } })],
    providers: [${providers}],
  })
  class AppModule {}
  NestFactory.createApplicationContext(AppModule, { logger: ['error'] }).then(async (app) => {
    ${main}
    await app.close();
  });`;

const SOURCES = {
  job: `
    import { defineJob } from '@kinetis/nestjs-queue';
    export class Ship extends defineJob<{ order: bigint; at: Date }>('ship') {
      readonly verb = 'shipped';
    }`,
  service: `
    import { Inject, Injectable } from '@nestjs/common';
    import { JobHandler, Queue } from '@kinetis/nestjs-queue';
    import { Ship } from './job.js';
    console.log('service loaded');
    @Injectable()
    export class Orders {
      constructor(@Inject(Queue) readonly queue: Queue) {}
      place() { return this.queue.push(new Ship({ order: 2n, at: new Date(20) })); }
      @JobHandler(Ship)
      ship({ verb, data }: Ship) { console.log([verb, data.order * 1n, data.at.getTime()].join(' ')); }
    }`,
  producer: `
    import { Ship } from './job.js';
    ${application('', 'await app.get(Queue).push(new Ship({ order: 1n, at: new Date(10) }));')}`,
  worker: `
    import { drain } from '@kinetis/nestjs-queue/testing';
    import { Orders } from './service.js';
    ${application('Orders', 'await app.get(Orders).place(); await drain(app);')}`,
};

describe.for(Object.keys(COMPILERS))('with %s', (compiler) => {
  test.for(['mjs', 'cjs'])('a producer loads no handler, and a service pushes its own job (%s)', (format) => {
    const cwd = mkdtempSync(join(build, 'compiled-'));
    onTestFinished(() => rmSync(cwd, { recursive: true }));
    for (const [name, source] of Object.entries(SOURCES)) {
      const code = COMPILERS[compiler]!(source.replaceAll(".js'", `.${format}'`), format === 'mjs');
      writeFileSync(join(cwd, `${name}.${format}`), code);
    }
    const env = { QUEUE_CONNECTION: 'sql', DB_URL: 'sqlite:queue.sqlite' };
    const node = (...args: string[]): string =>
      execFileSync(process.execPath, args, { cwd, env, encoding: 'utf8' });
    node('../../dist/lib/cli/bin.js', 'migrate');

    expect(node(`producer.${format}`)).toBe('');
    expect(node(`worker.${format}`)).toBe('service loaded\nshipped 1 10\nshipped 2 20\n');
  });
});

test.for([
  [{}, 'JOB_DECLARATION'],
  [{ minify: true }, 'JOB_DECLARATION'],
  [{ minify: true, keepNames: true }, 'UploadToS3'],
])('a job class in a bundle of esbuild with %o gives %s', ([options, expected]) => {
  const cwd = mkdtempSync(join(build, 'compiled-'));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  const source = `
    import { connectQueue, Job, memory } from '@kinetis/nestjs-queue';
    @Job()
    class UploadToS3 {}
    connectQueue(memory(), { logger: false }).then(async (client) => {
      console.log(await client.queue.push(new UploadToS3()).then(() => UploadToS3.name, (error) => error.code));
      await client.close();
    });`;
  load('esbuild').buildSync({
    ...options,
    stdin: { contents: COMPILERS['tsc']!(source, true), resolveDir: cwd },
    outfile: join(cwd, 'main.cjs'),
    bundle: true,
    platform: 'node',
    external: ['@nestjs/*'],
  });

  expect(execFileSync(process.execPath, ['main.cjs'], { cwd, encoding: 'utf8' })).toBe(`${expected}\n`);
});
