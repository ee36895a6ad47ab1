import { execFile } from 'node:child_process';
import { cp, mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';

interface Case {
  readonly file: string;
  readonly source: string;
  readonly rule: string;
}

const imports = (specifier: string): string => `import { x } from '${specifier}';\nexport const y = x;\n`;

const refusedRooms: readonly [room: string, specifier: string][] = [
  ['contract', '../jobs/job.js'],
  ['contract', '../module/x.js'],
  ['contract', '@nestjs/common'],
  ['contract', 'acorn'],
  ['contract/exceptions', '../../worker/worker.js'],
  ['jobs', '../queue/queue.js'],
  ['jobs', '../worker/worker.js'],
  ['jobs', '../events/job-started.js'],
  ['jobs', '@mikro-orm/core'],
  ['queue', '../worker/worker.js'],
  ['queue', '../events/job-started.js'],
  ['queue', '@nestjs/config'],
  ['events', '../worker/worker.js'],
  ['events', '../jobs/job.js'],
  ['worker', '../backends/memory/memory.js'],
  ['worker', '../module/tokens.js'],
  ['worker', 'ioredis'],
  ['backends/memory', '../../jobs/job.js'],
  ['backends/memory', '../sql/dialect.js'],
  ['backends/memory', '@nestjs/common'],
  ['backends/sql', '../../worker/worker.js'],
  ['backends/sql', '../memory/clock.js'],
  ['backends/sql', 'ioredis'],
  ['backends/sql/dialects', '../../memory/clock.js'],
  ['backends/redis', '@mikro-orm/core'],
  ['backends/rabbitmq', '../../queue/queue.js'],
  ['backends/sqs', 'amqplib'],
  ['backends/sync', '../../worker/worker.js'],
  ['testing', '../backends/memory/memory.js'],
  ['health', '../backends/sql/sql.js'],
  ['health', '@nestjs/config'],
  ['bull-board', '../backends/sql/sql.js'],
  ['bull-board', '@nestjs/terminus'],
  ['bull-board', '@bull-board/express'],
  ['module', '@bull-board/api'],
  ['listeners', '@nestjs/event-emitter'],
  ['listeners', '../backends/sql/sql.js'],
  ['listeners/emitter', '@nestjs/terminus'],
  ['module', '@mikro-orm/core'],
  ['cli', '../backends/redis/redis.js'],
  ['cli/move', '../../backends/sql/sql.js'],
  ['cli', 'ioredis'],
  ['module', '../telemetry/index.js'],
  ['telemetry', '../worker/worker.js'],
  ['telemetry', '@opentelemetry/sdk-trace-base'],
  ['worker', '@opentelemetry/api'],
];

const allowed: readonly [room: string, specifier: string][] = [
  ['contract', 'node:crypto'],
  ['worker', 'node:timers/promises'],
  ['contract/exceptions', '../settlement.js'],
  ['jobs', '../contract/index.js'],
  ['jobs', 'acorn'],
  ['jobs', '@nestjs/common'],
  ['queue', '../jobs/job.js'],
  ['worker', '../queue/queue.js'],
  ['worker', '@nestjs/core'],
  ['worker', 'node:http'],
  ['backends/sql', '@mikro-orm/core'],
  ['backends/sql/dialects', '../sql-executor.js'],
  ['backends/sql', '../../contract/index.js'],
  ['health', '@nestjs/terminus'],
  ['bull-board', '@bull-board/api/dist/types.js'],
  ['listeners/emitter', '@nestjs/event-emitter'],
  ['telemetry', '@opentelemetry/api'],
  ['telemetry', '../queue/index.js'],
  ['module', '../backends/memory/memory.js'],
  ['cli', '../module/assert-backend.js'],
  ['cli/connect', 'node:util'],
];

const refused: readonly Case[] = [
  ...refusedRooms.map(([room, specifier], index) => ({
    file: `lib/${room}/refused-${index}.ts`,
    source: imports(specifier),
    rule: 'no-restricted-imports',
  })),
  {
    file: 'lib/index.ts',
    source: imports('./backends/sql/sql.js'),
    rule: 'no-restricted-imports',
  },
  { file: 'lib/worker/loud.ts', source: `console.log('x');\nexport {};\n`, rule: 'no-console' },
  { file: 'lib/jobs/top.ts', source: `export const x = await fetch('x');\n`, rule: 'no-top-level-await' },
  {
    file: 'lib/queue/cycle-a.ts',
    source: `import { b } from './cycle-b.js';\nexport const a = (): number => b();\n`,
    rule: 'no-cycle',
  },
  {
    file: 'lib/queue/cycle-b.ts',
    source: `import { a } from './cycle-a.js';\nexport const b = (): number => a();\n`,
    rule: 'no-cycle',
  },
  {
    file: 'lib/queue/long-file.ts',
    source: Array.from({ length: 401 }, (_, n) => `export const n${n} = ${n};\n`).join(''),
    rule: 'max-lines)',
  },
  {
    file: 'lib/queue/long-function.ts',
    source: `export function f(): void {\n${'  f();\n'.repeat(61)}}\n`,
    rule: 'max-lines-per-function',
  },
  { file: 'lib/queue/floating.ts', source: `Promise.resolve();\nexport {};\n`, rule: 'no-floating-promises' },
  {
    file: 'test/x/misused.ts',
    source: `export const truthy = Promise.resolve(false) ? 1 : 0;\n`,
    rule: 'no-misused-promises',
  },
  {
    file: 'test/x/only.test.ts',
    source: `import { test } from 'vitest';\ntest.only('x', () => {});\n`,
    rule: 'no-focused-tests',
  },
  {
    file: 'test/x/skip.test.ts',
    source: `import { test } from 'vitest';\ntest.skip('x', () => {});\n`,
    rule: 'no-disabled-tests',
  },
];

let folder: string;
const complaints = new Map<string, string>();

/** Runs the linter over all cases at once, with one of the project's configurations. */
async function lint(root: string, configuration: string): Promise<void> {
  await cp(configuration, join(root, configuration));
  const oxlint = resolve('node_modules/oxlint/bin/oxlint');
  const stdout = await new Promise<string>((done) => {
    execFile(
      process.execPath,
      [oxlint, '-c', configuration, '--format=json', 'lib', 'test'],
      { cwd: root, maxBuffer: 1e8 },
      (_error, out) => done(out),
    );
  });
  const { diagnostics } = JSON.parse(stdout) as {
    diagnostics: { filename: string; code: string }[];
  };
  for (const { filename, code } of diagnostics) {
    complaints.set(filename, `${complaints.get(filename) ?? ''}${code}\n`);
  }
}

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'kinetis-lint-'));
  const good = allowed.map(([room, specifier], index) => ({
    file: `lib/${room}/allowed-${index}.ts`,
    source: imports(specifier),
  }));
  for (const { file, source } of [...refused, ...good]) {
    await mkdir(dirname(join(folder, file)), { recursive: true });
    await writeFile(join(folder, file), source);
  }
  await lint(folder, '.oxlintrc.json');
  await lint(folder, '.oxlintrc.promises.json');
});

afterAll(() => rm(folder, { recursive: true, force: true }));

test.each(refusedRooms.map(([room, specifier], index) => ({ room, specifier, index })))(
  'lint refuses $specifier in lib/$room',
  ({ room, index }) => {
    expect(complaints.get(`lib/${room}/refused-${index}.ts`)).toContain('no-restricted-imports');
  },
);

test.each(refused.slice(refusedRooms.length))('lint refuses $file by $rule', ({ file, rule }) => {
  expect(complaints.get(file)).toContain(rule);
});

test.each(allowed.map(([room, specifier], index) => ({ room, specifier, index })))(
  'lint lets lib/$room import $specifier',
  ({ room, index }) => {
    expect(complaints.get(`lib/${room}/allowed-${index}.ts`)).toBeUndefined();
  },
);
