import { type ChildProcess, type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { setTimeout as sleep } from 'node:timers/promises';
import { inspect } from 'node:util';
import vm from 'node:vm';
import { type DynamicModule, Injectable, Logger } from '@nestjs/common';
import {
  DeferJobException,
  FailJobException,
  isIsolatedProcess,
  type JobDelivery,
  JobHandler,
  JobSucceeded,
  KinetisQueueModule,
  memory,
  OnJobEvent,
  OnJobFailed,
  Queue,
  type QueueModuleOptions,
} from '@kinetis/nestjs-queue';
import { sql, type SqlConnectionOptions } from '@kinetis/nestjs-queue/sql';
import { History } from './history.js';
import {
  type Act,
  Bounded,
  Heavy,
  Patient,
  Plain,
  Successor,
  Timed,
  TooBounded,
  Workflow,
} from './isolated.jobs.js';

const variable = (name: string): string => process.env[name] ?? '';
export const history = new History(variable('HISTORY_FILE'));

const block = (ms: number): unknown => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
const never = (): Promise<never> => new Promise(() => undefined);
const kept: unknown[] = [];
let onNextJob: () => void = () => undefined;
/** Leaves code behind that runs during the next job of the process. */
const leave = (work: () => unknown): void =>
  void new Promise<void>((resolve) => (onNextJob = resolve)).then(work);

function fail(message = 'broken'): never {
  throw new RangeError(message);
}

/** Like a browser, it leads a process group of its own. */
function startProgram(): ChildProcess {
  const program = spawn('sleep', ['100'], { stdio: 'ignore', detached: true });
  history.write('program', { program: program.pid });
  return program;
}

/** Like a socket of a pool, it stays open, and its callbacks have the async context of the first job that has used it. */
let echo: ChildProcessWithoutNullStreams | undefined;

function onEcho(callback: () => unknown): Promise<void> {
  echo ??= spawn('cat');
  echo.stdin.write('x');
  return new Promise((resolve) => echo?.stdout.once('data', () => (void callback(), setImmediate(resolve))));
}

class CorruptFile extends FailJobException {
  readonly page = 7;
}

const ACTS: Record<string, (delivery: JobDelivery, queue: Queue, secret: string) => unknown> = {
  pid: () => sleep(20, process.pid),
  slow: () => sleep(300),
  block: () => {
    while (!existsSync(variable('HOLD_FILE'))) block(10);
  },
  hold: async () => {
    while (!existsSync(variable('HOLD_FILE'))) await sleep(10);
  },
  loop: () => {
    startProgram();
    for (;;) block(10);
  },
  program: () => once(startProgram(), 'spawn'),
  obey: async ({ signal }) => {
    await once(signal, 'abort');
    history.write('aborted', { code: (signal.reason as { code: string }).code });
    signal.throwIfAborted();
  },
  heap: () => {
    for (;;) kept.push(Array.from({ length: 100_000 }, Math.random));
  },
  buffers: () => {
    while (kept.length < 100) kept.push(Buffer.alloc(10_000_000, 1));
    return never();
  },
  leak: () => void kept.push(Buffer.alloc(300_000_000, 1)),
  leakBuffer: () => sleep(50, kept.push(Buffer.alloc(40_000_000, 1))),
  leakObjects: () => kept.push(Array.from({ length: 2_000_000 }, Math.random)),
  // A garbage collection then takes as long as that of a heap of several gigabytes.
  slowCollection: () => {
    vm.runInNewContext = () => block(6_000);
    syncBuiltinESMExports();
  },
  garbage: () => sleep(50, Buffer.alloc(90_000_000, 1).length),
  echo: () => onEcho(() => undefined),
  blockInEcho: () => onEcho(() => block(6_000)),
  rejectInEcho: (_, __, secret) => onEcho(() => Promise.reject(new RangeError(secret))),
  leaveTimer: () => leave(() => setImmediate(() => void Promise.reject(new RangeError('late')))),
  flood: (delivery, _, secret) => {
    for (let row = 1; row <= 100_000; row += 1) {
      delivery.log(`row ${row}`);
      void delivery.progress(row);
    }
    delivery.log(`${secret} `.repeat(1_000));
  },
  reportUntilAbort: async (delivery) => {
    while (!delivery.signal.aborted) {
      delivery.log('row');
      await delivery.progress(1);
    }
    history.write('aborted', { code: (delivery.signal.reason as { code: string }).code });
  },
  logAndCrash: (delivery) => {
    for (let line = 1; line <= 20; line += 1) delivery.log(`line ${line}`);
    for (let line = 1; line <= 20_000; line += 1) process.stdout.write(`printed ${line}\n`);
    process.kill(process.pid, 'SIGKILL');
  },
  smallCopy: () => new Map([['file', Buffer.alloc(1_000_000)]]),
  largeCopy: () => new Map([['file', Buffer.alloc(10_000_000)]]),
  segfault: () => process.kill(process.pid, 'SIGSEGV') && never(),
  exit: () => process.exit(0),
  reject: (_, __, secret) => void Promise.reject(new RangeError(`dropped ${secret}`)),
  throwInTimer: () => setTimeout(fail) && never(),
  leaveRejection: (_, __, secret) => leave(() => fail(secret)),
  leavePromise: (_, __, secret) =>
    void new Promise((___, reject) => (onNextJob = () => reject(new RangeError(secret)))),
  leaveException: (_, __, secret) => leave(() => setImmediate(() => fail(secret))),
  leaveExit: () => leave(() => process.exit(1)),
  leaveLoop: () => void setTimeout(() => (history.write('looping'), block(Infinity)), 300),
  fatal: (_, __, secret) =>
    Promise.reject(new CorruptFile(`bad ${secret}`, { cause: new TypeError('inner') })),
  defer: ({ deferrals, attempts }) => (deferrals > 0 ? attempts : Promise.reject(new DeferJobException(0))),
  report: async (delivery, _, secret) => {
    new Logger('Handler').log({ event: 'handler.logged' });
    delivery.log(`line ${secret}`);
    await delivery.progress({ secret });
    await delivery.extend({ seconds: 100 });
    return { secret, at: new Date(5), size: 1n, bytes: Buffer.from('a') };
  },
  unstorable: () => ({ callback: fail }),
  results: async (delivery) => ({ ...(await delivery.results()) }),
  quoteResults: async (delivery) => {
    delivery.log(inspect(await delivery.results()));
  },
  quoteResult: async (delivery, queue) => {
    delivery.log(inspect(await queue.job(delivery.metadata['source'] as string).result()));
  },
  pause: (delivery) => delivery.pauseQueue({ seconds: 0.01 }),
  stream: async (delivery) => {
    await (await delivery.spend(100)).correct(0);
    await delivery.spend(100);
    await delivery.write('😀'[0]);
    void delivery.write({ text: 'last' });
    const codes = [delivery.write(new Date()), delivery.spend(101)].map((call) =>
      call.catch(({ code }) => code),
    );
    return Promise.all(codes);
  },
  writeAndIgnore: (delivery) => void delivery.write(new Map()),
  mark: () => void kept.push(1),
  writeAndCrashIfMarked: async (delivery) => {
    await delivery.write('Hello ');
    if (kept.length > 0) process.exit(1);
    await delivery.write('world');
  },
  spend: (delivery) => delivery.spend(100).then(() => delivery.attempts),
  complete: (delivery) => delivery.complete({ transaction: {} }),
  push: async (_, queue) =>
    queue.job((await queue.push(new Plain({ act: 'pid' }), { uniqueKey: 'a' })) as string).result(),
  child: ({ steps }) => steps.job('heavy', new Heavy({ act: 'pid' })),
};

@Injectable()
class Handlers {
  constructor(private readonly queue: Queue) {}

  async onApplicationBootstrap(): Promise<void> {
    history.write('boot', { at: Date.now() });
    if (!isIsolatedProcess() && variable('IN_MEMORY')) await this.queue.push(new Heavy({ act: 'push' }));
    if (isIsolatedProcess() && variable('SLOW_BOOT')) await sleep(500);
    if (isIsolatedProcess() && variable('BOOT_FAILS') && !existsSync(variable('HOLD_FILE'))) fail();
  }

  onModuleDestroy(): void {
    history.write('destroy');
  }

  @JobHandler([Heavy, Timed, Successor, Patient, Bounded, TooBounded, Plain, Workflow])
  async run({ data: { act, secret = '' } }: { data: Act }, delivery: JobDelivery): Promise<unknown> {
    history.write('start', { act, attempt: delivery.attempts });
    onNextJob();
    let result;
    for (const each of act.split('+')) result = await ACTS[each]?.(delivery, this.queue, secret);
    history.write('end', { act });
    return result;
  }

  @OnJobEvent(JobSucceeded)
  succeeded({ id, result }: JobSucceeded): void {
    history.write('result', { id, fileLength: result instanceof Map ? result.get('file').length : null });
  }

  @OnJobFailed([Heavy, Timed, Bounded, TooBounded])
  failed(_job: { data: Act }, error: Error, { id }: JobDelivery): void {
    history.write('failed', { ...error, id, cause: (error.cause as Error | undefined)?.name });
  }
}

export function isolatedApp(options: QueueModuleOptions = {}): DynamicModule {
  const features = {
    stateStore: true,
    track: true,
    leaseSeconds: Number(variable('LEASE_SECONDS')),
    limits: {
      limited: {},
      rated: { rate: { max: 2, perSeconds: 3_600, burst: 2 } },
      llm: { concurrency: 1, budget: { max: 100, perSeconds: 3_600 } },
    },
    encryption: variable('KEY') ? { keys: [variable('KEY')] } : undefined,
  };
  const connection = JSON.parse(variable('DATABASE_CONNECTION')) as SqlConnectionOptions;
  const queues = KinetisQueueModule.forRoot({
    connections: { default: variable('IN_MEMORY') ? memory(features) : sql({ connection, ...features }) },
    telemetry: { flush: async () => history.write('flush') },
    isolation: { maxProcesses: 1, ...(JSON.parse(variable('ISOLATION') || '{}') as object) },
    ...options,
  });
  return { module: class IsolatedAppModule {}, imports: [queues], providers: [Handlers] };
}
