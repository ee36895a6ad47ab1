// @module-tag no-server
// @module-tag release
// Each test compiles and starts several programs.
import { spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import ts from 'typescript';
import { expect, it, onTestFinished } from 'vitest';

type Format = 'cjs' | 'mjs';

function compile(source: string, format: Format): string {
  const module = format === 'cjs' ? ts.ModuleKind.CommonJS : ts.ModuleKind.ESNext;
  const decorators = { experimentalDecorators: true, emitDecoratorMetadata: true };
  return ts.transpile(source, { target: ts.ScriptTarget.ES2022, module, ...decorators });
}

/** Runs an application in which a service pushes a job whose handler injects that service. */
function run(format: Format, first: 'service' | 'job', job: { options?: string; parameter: string }) {
  const sources = {
    service: `
      import { Injectable } from '@nestjs/common';
      import { Queue } from '@kinetis/nestjs-queue';
      import { ShipOrder } from './job.${format}';
      @Injectable()
      export class Orders {
        constructor(readonly queue: Queue) {}
        place() { return this.queue.push(new ShipOrder()); }
        ship() { console.log('shipped'); }
      }`,
    job: `
      import { forwardRef, Inject } from '@nestjs/common';
      import { Handle, Job } from '@kinetis/nestjs-queue';
      import { Orders } from './service.${format}';
      @Job(${job.options ?? ''})
      export class ShipOrder {
        @Handle()
        handle(${job.parameter}) { name.ship(); }
      }`,
    main: `
      import 'reflect-metadata';
      import { Module } from '@nestjs/common';
      import { NestFactory } from '@nestjs/core';
      import { KinetisQueueModule, provideJobs, sync } from '@kinetis/nestjs-queue';
      import './${first}.${format}';
      import { Orders } from './service.${format}';
      import { ShipOrder } from './job.${format}';
      @Module({
        imports: [KinetisQueueModule.forRoot({ connections: { default: sync() } })],
        providers: [Orders, ...provideJobs(ShipOrder)],
      })
      class AppModule {}
      NestFactory.createApplicationContext(AppModule, { logger: false, abortOnError: false })
        .then((app) => app.get(Orders).place())
        .catch((error) => console.log(error.message));`,
  };
  // The files are inside the project, so that they can import the package by its name.
  const build = join(import.meta.dirname, '../../build');
  mkdirSync(build, { recursive: true });
  const folder = mkdtempSync(join(build, 'circular-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  for (const [name, source] of Object.entries(sources)) {
    writeFileSync(join(folder, `${name}.${format}`), compile(source, format));
  }
  const { stdout, stderr } = spawnSync(process.execPath, [join(folder, `main.${format}`)], {
    encoding: 'utf8',
  });
  return stdout || stderr;
}

/** The code that an error message quotes, for the class Orders. */
function adviceIn(message: string): string[] {
  return [...message.matchAll(/"([^"]*TheClass[^"]*)"/g)].map(([, code]) =>
    code!.replaceAll('TheClass', 'Orders'),
  );
}

function expectToRun(job: Parameters<typeof run>[2]): void {
  for (const format of ['cjs', 'mjs'] as const) {
    for (const first of ['service', 'job'] as const) expect(run(format, first, job)).toBe('shipped\n');
  }
}

it(
  'the advice for a circular import works in CommonJS and ESM, whichever file loads first',
  { timeout: 60_000 },
  () => {
    const [parameter = ''] = adviceIn(run('cjs', 'service', { parameter: 'name: Orders' }));
    expectToRun({ parameter });
  },
);

it('so does the advice for a token in the inject option', { timeout: 60_000 }, () => {
  const message = run('cjs', 'service', { options: '{ inject: [Orders] }', parameter: 'name: Orders' });
  const [token, parameter = ''] = adviceIn(message);
  expectToRun({ options: `{ inject: [${token}] }`, parameter });
});
