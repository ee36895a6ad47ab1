// @module-tag no-server
import { execFile, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { describe, expect, onTestFinished, test } from 'vitest';
import {
  DeferJobException,
  defineJob,
  FailJobException,
  JobDelivery,
  JobHandler,
  KinetisQueueModule,
  memory,
  Queue,
} from '../../lib/index.js';
import { StopSignal } from '../../lib/worker/index.js';
import { start } from '../module/support/run.js';
import { waitFor } from '../support/eventually.js';
import { useVirtualTime } from '../support/time.js';

const withFields = (fields: object, message = 'It broke.') => Object.assign(new Error(message), fields);
const signalled = withFields({ signal: 'SIGTERM', code: null, killed: false });
const failed = withFields({ signal: null, code: 255, killed: false });

describe('the error of a real program', () => {
  const inShell = (script: string, options = {}) =>
    promisify(execFile)('sh', ['-c', script], options).catch((error) => error);
  const inShellSync = (script: string, options = {}) => {
    try {
      return execFileSync('sh', ['-c', script], options);
    } catch (error) {
      return error;
    }
  };

  test.each([
    ['kill -TERM $$', {}, true],
    ['exit 130', {}, true],
    ['exit 255', {}, true],
    ['kill -KILL $$', {}, false],
    ['exec sleep 60', { timeout: 1 }, false],
  ])('that runs "%s" with %j is blamed on the signal: %s', async (script, options, isBlamed) => {
    for (const error of [await inShell(script, options), inShellSync(script, options)]) {
      const signal = new StopSignal();
      signal.receive();
      expect((await signal.hasCaused(error)) ?? false).toBe(isBlamed);
    }
  });
});

describe('an error', () => {
  useVirtualTime();

  async function isBlamed(error: unknown, msAfterSignal: number): Promise<boolean> {
    const signal = new StopSignal();
    setTimeout(() => signal.receive(), Math.max(-msAfterSignal, 0));
    await sleep(Math.max(msAfterSignal, 0));
    return (await signal.hasCaused(error)) ?? false;
  }

  test.each([
    ['a signal', signalled],
    ['SIGINT', withFields({ signal: 'SIGINT' })],
    ["a shell's exit code", withFields({ exitCode: 143 })],
    ['a cause', new FailJobException('The file is corrupt.', { cause: signalled })],
    ['several errors', new AggregateError([new Error('Other.'), signalled])],
    ['only a message', new Error('ffmpeg was killed with signal SIGTERM')],
  ])('with %s is blamed shortly before the signal, and at any time after it', async (_, error) => {
    expect(await isBlamed(error, -500)).toBe(true);
    expect(await isBlamed(error, 5_000)).toBe(true);
    expect(await isBlamed(error, -2_000)).toBe(false);
  });

  test.each([failed, withFields({ exitCode: 1 }), new Error('ffmpeg exited with code 255')])(
    'about a failed program is blamed only near the signal (%#)',
    async (error) => {
      expect(await isBlamed(error, -100)).toBe(true);
      expect(await isBlamed(error, 1_900)).toBe(true);
      expect(await isBlamed(error, 2_100)).toBe(false);
    },
  );

  test.each([
    new Error('Protocol error (Page.printToPDF): Printing failed'),
    new Error('Waiting failed', { cause: new Error('waitForFunction failed: frame got detached.') }),
    new Error('page.title: Target page, context or browser has been closed'),
  ])('about a closed browser is blamed for the whole shutdown (%#)', async (error) => {
    expect(await isBlamed(error, -100)).toBe(true);
    expect(await isBlamed(error, 5_000)).toBe(true);
  });

  test('about no program, or about one that the job has killed, causes no wait', () => {
    const { proxy, revoke } = Proxy.revocable({}, {});
    revoke();
    const cycle = new Error('Cycle.');
    cycle.cause = cycle;
    const errors = [
      new Error('The card was declined.'),
      withFields({ status: 503, code: 14 }, 'Request failed with status code 503'),
      withFields({ signal: 'SIGTERM', killed: true }),
      withFields({ signal: 'SIGTERM', timedOut: true }),
      withFields({ exitCode: 0 }),
      cycle,
      proxy,
      'text',
      null,
    ];
    expect(errors.map((error) => new StopSignal().hasCaused(error))).toEqual(errors.map(() => undefined));
  });
});

describe('a worker', () => {
  class Convert extends defineJob('Convert', { track: true }) {}
  class Timed extends defineJob('Timed', { track: true, timeoutSeconds: 0.01 }) {}
  class Publish extends defineJob('Publish', { steps: true }) {}

  /** Each worker is a new process of one application. */
  function application(code: (delivery: JobDelivery) => unknown) {
    class Handlers {
      run(_job: object, delivery: JobDelivery) {
        return code(delivery);
      }
    }
    const descriptor = Object.getOwnPropertyDescriptor(Handlers.prototype, 'run');
    Reflect.defineMetadata('design:paramtypes', [Object, JobDelivery], Handlers.prototype, 'run');
    JobHandler([Convert, Timed, Publish])(Handlers.prototype, 'run', descriptor);
    let backend;
    const shared = async (context) =>
      (backend ??= Object.assign(await memory({ stateStore: true })(context), { close: async () => {} }));
    return async (...argv: string[]) => {
      const imports = [KinetisQueueModule.forRoot({ connections: { default: shared } })];
      const run = start({ module: class AppModule {}, imports, providers: [Handlers] }, argv);
      const app = await run.app;
      onTestFinished(async () => void (run.exits.length > 0 || (stop(), await run.ended)));
      return { ...run, queue: app.get(Queue) };
    };
  }

  const stop = () => process.emit('SIGTERM', 'SIGTERM');

  /** The first call runs a program, and signals it and the worker as a platform does. */
  function interruptedOnce() {
    let calls = 0;
    return async () => {
      if ((calls += 1) > 1) return 'done';
      const program = spawn('sleep', ['60']);
      process.kill(program.pid!, 'SIGTERM');
      const [code, signal] = await once(program, 'exit');
      setImmediate(stop);
      throw withFields({ code, signal });
    };
  }

  async function afterDeploy(Job, code) {
    const startWorker = application(code);
    const first = await startWorker();
    const id = await first.queue.push(new Job({}), { maxAttempts: 1 });
    expect(await first.ended).toBe(0);
    const job = (await startWorker()).queue.job(id);
    await job.result().catch(() => undefined);
    return { ...(await job.details()), timeline: (await job.steps())?.steps };
  }

  test('requeues a job whose program the signal has ended, and the job keeps its attempt', async () => {
    expect(await afterDeploy(Convert, interruptedOnce())).toMatchObject({
      state: 'succeeded',
      attempts: 1,
      startHistory: { starts: [{ outcome: 'shutdown' }, { outcome: 'succeeded' }] },
    });
  });

  test('repeats such a step without using its attempt', async () => {
    const program = interruptedOnce();
    expect(await afterDeploy(Publish, ({ steps }) => steps.run('convert', program))).toMatchObject({
      state: 'succeeded',
      timeline: [{ name: 'convert', attempts: 1 }],
    });
  });

  test('repeats such an undo', async () => {
    const undo = interruptedOnce();
    const details = await afterDeploy(Publish, async ({ steps }) => {
      await steps.run('upload', () => 1, { undo });
      throw new FailJobException('The title is taken.');
    });
    expect(details.timeline.at(-1)).toMatchObject({ type: 'undo', state: 'succeeded', attempts: 1 });
  });

  test('counts any other error during the shutdown', async () => {
    const details = await afterDeploy(Convert, () => (stop(), Promise.reject(new Error('Declined.'))));
    expect(details).toMatchObject({ state: 'failed', attempts: 1 });
  });

  test('counts a timeout, whatever became of the program', async () => {
    const details = await afterDeploy(Timed, async ({ signal }) => {
      await once(signal, 'abort');
      stop();
      throw signalled;
    });
    expect(details).toMatchObject({ state: 'failed', error: { name: 'JobTimeoutException' } });
  });

  test('lets a job defer itself because of such a program', async () => {
    const { queue, ended, log } = await application(() => {
      stop();
      throw Object.assign(new DeferJobException(60), { cause: signalled });
    })();
    await queue.push(new Convert({}));
    await ended;
    expect(log.event('job.deferred')).toMatchObject([{ delaySeconds: 60 }]);
  });

  test('that stops at a limit counts the error of a program', async () => {
    const { queue, ended, log } = await application(() => Promise.reject(failed))('--max-jobs=1');
    await queue.push(new Convert({}));
    await ended;
    expect(log.event('job.failed')).toHaveLength(1);
  });

  test('takes a quick repeat of a signal for the same one, and a later repeat for a second', async () => {
    let isRunning = false;
    const { queue, ended, log } = await application(
      ({ signal }) => ((isRunning = true), once(signal, 'abort')),
    )();
    await queue.push(new Convert({}));
    await waitFor('the job', () => isRunning);
    stop();
    stop();
    expect(log.event('worker.forced')).toEqual([]);
    await waitFor('a forced stop', () => (stop(), log.event('worker.forced').length > 0));
    expect(await ended).toBe(1);
  });
});
