// @module-tag no-server
// The release step `applications` also compiles and runs test/package/bullmq-switch with older versions of BullMQ.
import { resolve } from 'node:path';
import ts from 'typescript';
import { expect, test } from 'vitest';
import { compilerHost, OPTIONS } from './support/compiler.js';

const APPLICATION = ts.sys.readDirectory(resolve('test/package/bullmq-switch/src'));
const JOB_PROGRAM = resolve('test/bullmq/support/job-program.ts');
const OURS = '@kinetis/nestjs-queue/bullmq';

const host = compilerHost((file) => {
  const text = ts.sys.readFile(file);
  return APPLICATION.includes(file) ? text?.replace("} from 'bullmq'", `} from '${OURS}'`) : text;
});

/** Checks the files, and our declarations of `Job` as an application without `skipLibCheck` does. */
function problemsOf(files: string[], installed: string | null, options?: ts.CompilerOptions): string {
  const paths = installed ? { bullmq: [resolve(`node_modules/${installed}/dist/esm/index.d.ts`)] } : {};
  const fileExists = (file: string) => ts.sys.fileExists(file) && !file.includes('node_modules/bullmq/');
  const program = ts.createProgram(
    files,
    { ...OPTIONS, ...options, paths },
    installed ? host : { ...host, fileExists },
  );
  const problems = program
    .getSourceFiles()
    .filter(({ fileName }) => files.includes(fileName) || fileName.includes('dist/lib/bullmq'))
    .flatMap((file) => program.getSemanticDiagnostics(file));
  return ts.formatDiagnostics(problems, host);
}

test.each(['bullmq', 'bullmq-5'])(
  'processors compile after their imports are changed, next to %s',
  (installed) => expect(problemsOf([...APPLICATION, JOB_PROGRAM], installed)).toBe(''),
);

test('jobs are typed without BullMQ', () => expect(problemsOf([JOB_PROGRAM], null)).toBe(''));

test.each(['bullmq', 'bullmq-5'])(
  'jobs are typed with exactOptionalPropertyTypes, next to %s',
  { tags: ['release'] },
  (installed) => expect(problemsOf([JOB_PROGRAM], installed, { exactOptionalPropertyTypes: true })).toBe(''),
);
