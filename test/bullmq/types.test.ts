// @module-tag no-server
// @module-tag release
// Each test compiles the declarations of BullMQ and ours.
import { resolve } from 'node:path';
import ts from 'typescript';
import { expect, test } from 'vitest';
import { compilerHost, OPTIONS } from './support/compiler.js';

const ORIGINAL = resolve('test/bullmq/support/typed-program.ts');
const SWITCHED = ORIGINAL.replace(/\.ts$/, '.switched.ts');
const MIXED = resolve('test/bullmq/support/mixed-program.ts');

const host = compilerHost((file) =>
  resolve(file) === SWITCHED
    ? ts.sys.readFile(ORIGINAL)?.replace("from 'bullmq'", "from '@kinetis/nestjs-queue/bullmq'")
    : ts.sys.readFile(file),
);

function expectToCompile(installed: string, files: readonly string[]): void {
  const paths = { bullmq: [resolve(`node_modules/${installed}/dist/esm/index.d.ts`)] };
  const problems = ts.getPreEmitDiagnostics(
    ts.createProgram(files, { ...OPTIONS, paths, skipLibCheck: true }, host),
  );
  expect(ts.formatDiagnostics(problems, host)).toBe('');
}

test('programs compile against our declarations alongside those of BullMQ 6', () =>
  expectToCompile('bullmq', [ORIGINAL, SWITCHED, MIXED]));

test('programs compile against our declarations alongside those of BullMQ 5', () =>
  expectToCompile('bullmq-5', [SWITCHED, MIXED]));

test('programs and the packages around BullMQ compile if "bullmq" re-exports our classes', () => {
  const paths = { bullmq: [resolve('dist/lib/bullmq.d.ts')] };
  const program = ts.createProgram([ORIGINAL], { ...OPTIONS, paths, skipLibCheck: false }, host);
  const problems = program
    .getSourceFiles()
    .filter(({ fileName }) => /typed-program|bullmq-otel|@nestjs\/bullmq|dist\/lib\/bullmq/.test(fileName))
    .flatMap((file) => program.getSemanticDiagnostics(file));
  expect(ts.formatDiagnostics(problems, host)).toBe('');
});
