// @module-tag no-server
import { ConsoleLogger, Logger } from '@nestjs/common';
import { afterEach, expect, test, vi } from 'vitest';
import { defaultLogger, NestWorkerLogger } from '../../lib/module/worker/default-logger.js';
import { errorFields, WorkerLog } from '../../lib/worker/report/log.js';
import { mentions } from '../support/mentions.js';
import { WorkerFixture } from '../support/worker/worker-fixture.js';

const { isTTY } = process.stdout;

afterEach(() => {
  process.stdout.isTTY = isTTY;
  vi.restoreAllMocks();
  vi.unstubAllEnvs();
});

function written(message: unknown, { isTerminal }: { isTerminal: boolean }): string {
  process.stdout.isTTY = isTerminal;
  const write = vi.spyOn(process.stdout, 'write').mockImplementation(() => true);
  defaultLogger().warn(message, 'QueueWorker');
  return write.mock.calls.map(([text]) => text).join('');
}

const entry = { event: 'worker.started', queues: ['mail', 'reports'], note: 'x'.repeat(200) };

test('writes an entry as a line of JSON', () => {
  const text = written(entry, { isTerminal: false });
  expect(text.trimEnd()).not.toContain('\n');
  expect(JSON.parse(text)).toMatchObject({ level: 'warn', context: 'QueueWorker', message: entry });
});

test('writes a bigint as valid JSON', () => {
  expect(JSON.stringify(JSON.parse(written({ id: 123n }, { isTerminal: false })).message)).toContain('123');
});

test('in a terminal, a worker writes one line per event, unless the logger wants fields', async ({
  onTestFinished,
}) => {
  const before = Reflect.get(Logger, 'staticInstanceRef');
  onTestFinished(() => Logger.overrideLogger(before));
  process.stdout.isTTY = true;
  const write = vi.spyOn(process.stderr, 'write').mockImplementation(() => true);
  const log = new WorkerLog(new NestWorkerLogger(), 'ledger', 'host:1');
  const error = new Error(`first\nsecond\x1b[2J ${'x'.repeat(300)} last`);
  const fail = (logger) => {
    Logger.overrideLogger(logger);
    log.worker('error', 'worker.not-started', { exitCode: 64, ...errorFields(error) });
  };

  for (const logger of [defaultLogger(), new ConsoleLogger('App')]) {
    write.mockClear();
    fail(logger);
    const line = write.mock.calls.map(([text]) => text).join('');
    expect(line).toMatch(
      mentions('worker.not-started', 'ledger', 64, 'first', 'last', 'default-logger.test.ts'),
    );
    for (const unwanted of ['\n', '{', '\x1b[2J']) expect(line.trimEnd()).not.toContain(unwanted);
  }
  const custom = { log() {}, warn() {}, error: vi.fn() };
  fail(custom);
  expect(custom.error.mock.calls[0][0]).toMatchObject({ event: 'worker.not-started', exitCode: 64 });
});

test.for([
  // A worker process on a server, where NODE_ENV is often not set.
  { logger: 'default', env: {}, form: 'json' },
  { logger: 'default', env: { FORCE_COLOR: '0' }, form: 'json' },
  { logger: 'default', env: { NODE_ENV: 'production', FORCE_COLOR: '1' }, form: 'json' },
  { logger: 'default', env: { NODE_ENV: 'development' }, form: 'sentence' },
  // `concurrently` in a terminal.
  { logger: 'default', env: { FORCE_COLOR: '3' }, form: 'sentence' },
  // A worker inside an application with Nest's own logger.
  { logger: 'application', env: {}, form: 'sentence' },
  { logger: 'application', env: { NODE_ENV: 'development' }, form: 'sentence' },
  { logger: 'application', env: { NODE_ENV: 'production' }, form: 'object' },
])('piped, the $logger logger with $env writes: $form', ({ logger, env, form }, { onTestFinished }) => {
  const before = Reflect.get(Logger, 'staticInstanceRef');
  onTestFinished(() => Logger.overrideLogger(before));
  process.stdout.isTTY = false;
  for (const name of ['NODE_ENV', 'FORCE_COLOR']) vi.stubEnv(name, env[name]);
  const write = vi.spyOn(process.stderr, 'write').mockImplementation(() => true);
  Logger.overrideLogger(logger === 'default' ? defaultLogger() : new ConsoleLogger());
  const error = Object.assign(new Error('broken'), { stack: 'Error: broken\n    at inner\n    at outer' });

  new WorkerLog(new NestWorkerLogger(), 'ledger', 'host:1').worker(
    'error',
    'worker.defect',
    errorFields(error),
  );

  const text = write.mock.calls.map(([chunk]) => chunk).join('');
  const textForm = text.includes('{') ? 'object' : 'sentence';
  expect(text.startsWith('{') ? 'json' : textForm).toBe(form);
  expect(text).toMatch(mentions('worker.defect', 'ledger', 'broken', 'inner', 'outer'));
});

test('debug entries of jobs follow the logger that the application has at that time', async ({
  onTestFinished,
}) => {
  const before = Reflect.get(Logger, 'staticInstanceRef');
  onTestFinished(() => Logger.overrideLogger(before));
  const write = vi.spyOn(process.stdout, 'write').mockImplementation(() => true);
  const debug = (message: unknown) => void process.stdout.write(JSON.stringify(message));
  const fixture = new WorkerFixture();
  fixture.logger = new NestWorkerLogger();
  const worker = fixture.worker();
  async function showsStart(logger) {
    Logger.overrideLogger(logger);
    write.mockClear();
    await fixture.push('a');
    await worker.processNext(1);
    return write.mock.calls.some(([text]) => String(text).includes('job.started'));
  }
  const consoleAt = (level) => new ConsoleLogger('', { logLevels: [level] });

  expect(await showsStart(false)).toBe(false);
  expect(await showsStart(consoleAt('log'))).toBe(false);
  expect(await showsStart(consoleAt('debug'))).toBe(true);
  expect(await showsStart({ log() {}, warn() {}, error() {}, debug })).toBe(true);
  // A subclass may send its entries elsewhere, whatever its levels are.
  expect(await showsStart(Object.assign(consoleAt('log'), { debug }))).toBe(true);
});
