// @module-tag no-server
import { type Provider, Scope } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from 'vitest';
import {
  KinetisQueueModule,
  memory,
  provideJobs,
  Queue,
  type QueueModuleOptions,
  sync,
} from '../../lib/index.js';
import { drain, recordQueues } from '../../lib/testing.js';
import { LogLines } from '../support/log-lines.js';
import { Journal, Note } from './support/jobs.js';

let log: LogLines;
beforeEach(() => {
  log = new LogLines();
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
});
afterEach(() => {
  vi.useRealTimers();
  vi.restoreAllMocks();
});

function builderOf(options: QueueModuleOptions = {}, providers: Provider[] = []) {
  return Test.createTestingModule({
    imports: [KinetisQueueModule.forRoot({ connections: { default: memory() }, worker: true, ...options })],
    providers: [Journal, ...provideJobs(Note), ...providers],
  });
}

async function compile(builder = builderOf().setLogger(log)) {
  const app = await builder.compile();
  onTestFinished(() => app.close());
  return app;
}

async function warningsAfterAMinute(): Promise<string[]> {
  await vi.advanceTimersByTimeAsync(60_000);
  return log.warnings('init()');
}

test('a worker that Nest never starts gives one warning, once jobs are pushed', async () => {
  const providers = [
    { provide: 'nothing', useFactory: () => null },
    { provide: 'scoped', useFactory: () => 1, scope: Scope.REQUEST },
  ];
  const queue = (await compile(builderOf({}, providers).setLogger(log))).get(Queue);
  expect(await warningsAfterAMinute()).toEqual([]);
  await queue.pushMany([new Note('a')]);
  expect(await warningsAfterAMinute()).toHaveLength(1);
  await queue.push(new Note('b'));
  expect(await warningsAfterAMinute()).toHaveLength(1);
});

test("the warning passes Nest's test logger, which hides warnings", async () => {
  const emitted = vi.spyOn(process, 'emitWarning').mockImplementation(() => undefined);
  await (await compile(builderOf())).get(Queue).push(new Note('a'));
  await warningsAfterAMinute();
  expect(emitted.mock.calls.map(([text]) => text)).toEqual([expect.stringContaining('init()')]);
});

test('the wait for the warning does not keep the process alive', async () => {
  vi.useRealTimers();
  const queue = (await compile()).get(Queue);
  const timers = vi.spyOn(globalThis, 'setTimeout');
  await queue.push(new Note('a'));
  await vi.waitFor(() => expect(timers).toHaveBeenCalled());
  expect(timers.mock.results.map(({ value }) => value.hasRef())).toEqual([false]);
});

test.each([{ worker: false }, { worker: undefined }, { worker: [] }, { connections: { default: sync() } }])(
  'there is no warning with %o',
  async (options) => {
    await (await compile(builderOf(options).setLogger(log))).get(Queue).push(new Note('a'));
    expect(await warningsAfterAMinute()).toEqual([]);
  },
);

test('a push from a slow factory or a slow hook gives no warning', async () => {
  const slowly = async (queue: Queue) => {
    await queue.push(new Note('a'));
    await warningsAfterAMinute();
  };
  const useFactory = async (queue: Queue) => {
    await slowly(queue);
    return { onModuleInit: () => slowly(queue) };
  };
  const app = await compile(builderOf({}, [{ provide: 'slow', inject: [Queue], useFactory }]).setLogger(log));
  await app.get(Queue).push(new Note('a'));
  await app.init();
  expect(await warningsAfterAMinute()).toEqual([]);
});

test('a push from a factory gives the warning if the application is then not initialized', async () => {
  const useFactory = (queue: Queue) => queue.push(new Note('a'));
  await compile(builderOf({}, [{ provide: 'seed', inject: [Queue], useFactory }]).setLogger(log));
  expect(await warningsAfterAMinute()).toHaveLength(1);
});

test('a boot that fails after a push gives no warning', async () => {
  const useFactory = async (queue: Queue) => {
    await queue.push(new Note('a'));
    throw new Error('down');
  };
  const builder = builderOf({}, [{ provide: 'broken', inject: [Queue], useFactory }]).setLogger(log);
  await expect(builder.compile()).rejects.toThrow('down');
  expect(await warningsAfterAMinute()).toEqual([]);
});

test.each(['close', 'drain', 'record'])('there is no warning in a test that uses %s', async (way) => {
  const builder = builderOf().setLogger(log);
  if (way === 'record') recordQueues(builder);
  const app = await compile(builder);
  await app.get(Queue).push(new Note('a'));
  if (way === 'close') await app.close();
  if (way === 'drain') await drain(app);
  expect(await warningsAfterAMinute()).toEqual([]);
});
