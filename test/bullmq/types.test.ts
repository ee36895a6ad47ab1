import { resolve } from 'node:path';
import ts from 'typescript';
import { expect, test } from 'vitest';

test("a program compiles against BullMQ's declarations and against ours", () => {
  const original = resolve('test/bullmq/support/typed-program.ts');
  const switched = original.replace(/\.ts$/, '.switched.ts');
  const text = ts.sys.readFile(original)?.replace("from 'bullmq'", "from '@kinetis/nestjs-queue/bullmq'");
  const options = {
    strict: true,
    skipLibCheck: true,
    experimentalDecorators: true,
    module: ts.ModuleKind.NodeNext,
    types: ['node'],
  };
  const host = ts.createCompilerHost(options);
  host.readFile = (file) => (resolve(file) === switched ? text : ts.sys.readFile(file));
  const problems = ts.getPreEmitDiagnostics(ts.createProgram([original, switched], options, host));
  expect(ts.formatDiagnostics(problems, host)).toBe('');
});
