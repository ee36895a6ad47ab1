// @module-tag no-server
import { setImmediate as nextTurn } from 'node:timers/promises';
import { Module, type Provider } from '@nestjs/common';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import {
  Job,
  JobHandler,
  KinetisQueueModule,
  memory,
  provideJobs,
  Queue,
  Sensitive,
} from '../../lib/index.js';
import { deferred, eventually } from '../support/eventually.js';
import { start } from './support/run.js';

const EVENT = 'worker.unhandled-rejection';
const CARD = '4242-4242-4242-4242';

let handle: (job: Charge) => unknown;

@Job({ args: ['label', 'card'] })
class Charge {
  constructor(
    readonly label: string,
    @Sensitive() readonly card = 'none',
  ) {}

  handle(): unknown {
    return handle(this);
  }
}

// The test runner has a listener of its own, which would count as the application's.
let listeners: NodeJS.UnhandledRejectionListener[];
beforeEach(() => {
  listeners = process.listeners('unhandledRejection');
  process.removeAllListeners('unhandledRejection');
});
afterEach(() => {
  vi.useRealTimers();
  vi.unstubAllEnvs();
  for (const listener of listeners) process.on('unhandledRejection', listener);
});

const forget = (message = 'The call failed.'): void => void Promise.reject(new Error(message));

function started(jobs: object[], providers: Provider[] = [], flags: string[] = []) {
  @Module({
    imports: [KinetisQueueModule.forRoot({ connections: { default: memory() } })],
    providers: [...provideJobs(Charge), ...providers],
  })
  class AppModule {}
  return start(AppModule, ['--concurrency=5', ...flags], async (app) => {
    for (const job of jobs) await app.get(Queue).push(job);
  });
}

const hooks = (useValue: object): Provider[] => [{ provide: 'hooks', useValue }];

test('the running jobs finish, even after a stop signal, and the worker exits with 1', async () => {
  const healthy = deferred();
  handle = ({ label }) => (label === 'healthy' ? healthy.promise : forget());
  const run = started([new Charge('healthy'), new Charge('sloppy')]);
  await eventually('worker.draining', () => run.log.event('worker.draining').length > 0);
  process.emit('SIGTERM', 'SIGTERM');
  healthy.resolve(undefined);
  expect(await run.ended).toBe(1);
  expect(run.log.event('job.succeeded')).toHaveLength(2);
  expect(run.log.event('worker.forced')).toEqual([]);
  expect(process.listenerCount('unhandledRejection')).toBe(0);
});

test('the report names a job that has already ended, without its secrets', async () => {
  const call = deferred();
  handle = ({ card }) => void call.promise.then(() => forget(`Declined: ${card}`));
  const run = started([new Charge('sloppy', CARD)]);
  await eventually('job.succeeded', () => run.log.event('job.succeeded').length > 0);
  await nextTurn();
  call.resolve(undefined);
  expect(await run.ended).toBe(1);
  const [{ id }] = run.log.event('job.succeeded');
  expect(run.log.event(EVENT)).toMatchObject([{ job: 'Charge', id, error: 'Error: Declined: [redacted]' }]);
  expect(run.log.texts.join()).not.toContain(CARD);
});

test('the report names the job that made the promise, when shared code rejects it later', async () => {
  let call: PromiseWithResolvers<void>;
  handle = () => void (call = Promise.withResolvers());
  const run = started([new Charge('sloppy', CARD)]);
  await eventually('job.succeeded', () => run.log.event('job.succeeded').length > 0);
  await nextTurn();
  call.reject(new Error(`Declined: ${CARD}`));
  expect(await run.ended).toBe(1);
  const [{ id }] = run.log.event('job.succeeded');
  expect(run.log.event(EVENT)).toMatchObject([{ job: 'Charge', id, error: 'Error: Declined: [redacted]' }]);
});

test('the report has no secret of a chunk', async () => {
  @Job({ args: ['card'] })
  class Refund {
    constructor(@Sensitive() readonly card: string) {}
  }
  const call = deferred();
  class Refunds {
    @JobHandler(Refund, { chunk: { size: 2 } })
    refund(jobs: Refund[]): void {
      void call.promise.then(() => forget(`Declined: ${jobs[1].card}`));
    }
  }
  const run = started([new Refund('other'), new Refund(CARD)], [Refunds]);
  await eventually('job.succeeded', () => run.log.event('job.succeeded').length === 2);
  await nextTurn();
  call.resolve(undefined);
  expect(await run.ended).toBe(1);
  expect(run.log.event(EVENT)).toMatchObject([{ job: 'Refund', error: 'Error: Declined: [redacted]' }]);
});

test('a rejection outside any job has no secret of a running job', async () => {
  const [begun, end] = [deferred(), deferred()];
  handle = () => (begun.resolve(undefined), end.promise);
  const run = started([new Charge('healthy', CARD)]);
  await begun.promise;
  forget(`Declined: ${CARD}`);
  await eventually(EVENT, () => run.log.event(EVENT).length > 0);
  end.resolve(undefined);
  expect(await run.ended).toBe(1);
  expect(run.log.event(EVENT)[0]).not.toHaveProperty('job');
  expect(run.log.texts.join()).not.toContain(CARD);
});

test('after a rejection during the boot, no job starts', async () => {
  handle = vi.fn();
  const run = started([new Charge('healthy')], hooks({ onModuleInit: () => (forget(), nextTurn()) }));
  expect(await run.ended).toBe(1);
  expect(handle).not.toHaveBeenCalled();
});

test('a rejection in a shutdown hook changes the exit code', async () => {
  const run = started([], hooks({ onModuleDestroy: () => (forget(), nextTurn()) }), [
    '--once',
    '--poll-timeout=0.01',
  ]);
  expect(await run.ended).toBe(1);
  expect(run.log.event(EVENT)).toHaveLength(1);
});

test.each(['onModuleInit', 'onModuleDestroy'])(
  'the process ends if a rejection leaves %s hanging',
  async (hook) => {
    const hanging = deferred();
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'], shouldAdvanceTime: true });
    const hang = () => {
      forget();
      hanging.resolve(undefined);
      return new Promise(() => undefined);
    };
    const run = started([], hooks({ [hook]: hang }), ['--once', '--poll-timeout=0.01']);
    await hanging.promise;
    await nextTurn();
    await vi.advanceTimersByTimeAsync(35_000);
    expect(await run.ended).toBe(1);
  },
);

test.each(['before', 'after'])('a listener that the application adds %s the start decides', async (when) => {
  const seen = deferred();
  const listen = () => void process.once('unhandledRejection', seen.resolve);
  if (when === 'before') listen();
  handle = () => (forget(), seen.promise);
  const run = started([new Charge('sloppy')], when === 'after' ? hooks({ onModuleInit: listen }) : [], [
    '--once',
  ]);
  expect(await run.ended).toBe(0);
  expect(run.log.event(EVENT)).toEqual([]);
});

test('a process that tells Node to tolerate rejections gets no listener', async () => {
  vi.stubEnv('NODE_OPTIONS', '--unhandled-rejections=warn');
  const run = started([], [], ['--once', '--poll-timeout=0.01']);
  expect(process.listenerCount('unhandledRejection')).toBe(0);
  expect(await run.ended).toBe(0);
});
