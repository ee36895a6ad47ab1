import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { type DynamicModule, Injectable, Logger } from '@nestjs/common';
import {
  DeferJobException,
  FailJobException,
  isIsolatedProcess,
  type JobDelivery,
  JobHandler,
  KinetisQueueModule,
  memory,
  OnJobFailed,
  Queue,
  type QueueModuleOptions,
} from '@kinetis/nestjs-queue';
import { sql, type SqlConnectionOptions } from '@kinetis/nestjs-queue/sql';
import { History } from './history.js';
import { type Act, Bounded, Heavy, Plain, Timed, TooBounded, Workflow } from './isolated.jobs.js';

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
    history.write('program', { program: spawn('sleep', ['100'], { stdio: 'ignore' }).pid });
    for (;;) block(10);
  },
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
  segfault: () => process.kill(process.pid, 'SIGSEGV') && never(),
  exit: () => process.exit(0),
  reject: (_, __, secret) => void Promise.reject(new RangeError(`dropped ${secret}`)),
  throwInTimer: () => setTimeout(fail) && never(),
  leaveRejection: (_, __, secret) => leave(() => fail(secret)),
  leaveException: (_, __, secret) => leave(() => setImmediate(() => fail(secret))),
  leaveExit: () => leave(() => process.exit(1)),
  leaveLaterLoop: () => leave(() => block(Infinity)),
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
  pause: (delivery) => delivery.pauseQueue({ seconds: 0.01 }),
  complete: (delivery) => delivery.complete({ transaction: {} }),
  push: async (_, queue) =>
    queue.job((await queue.push(new Plain({ act: 'pid' }), { uniqueKey: 'a' })) as string).result(),
  child: ({ steps }) => steps.job('heavy', new Heavy({ act: 'pid' })),
};

@Injectable()
class Handlers {
  constructor(private readonly queue: Queue) {}

  async onApplicationBootstrap(): Promise<void> {
    history.write('boot');
    if (!isIsolatedProcess() && variable('IN_MEMORY')) await this.queue.push(new Heavy({ act: 'push' }));
    if (isIsolatedProcess() && variable('BOOT_FAILS') && !existsSync(variable('HOLD_FILE'))) fail();
  }

  onModuleDestroy(): void {
    history.write('destroy');
  }

  @JobHandler([Heavy, Timed, Bounded, TooBounded, Plain, Workflow])
  async run({ data: { act, secret = '' } }: { data: Act }, delivery: JobDelivery): Promise<unknown> {
    history.write('start', { act, attempt: delivery.attempts });
    onNextJob();
    const result = await ACTS[act]?.(delivery, this.queue, secret);
    history.write('end', { act });
    return result;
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
    limits: { limited: {}, rated: { rate: { max: 2, perSeconds: 3_600, burst: 2 } } },
  };
  const connection = JSON.parse(variable('DATABASE_CONNECTION')) as SqlConnectionOptions;
  const queues = KinetisQueueModule.forRoot({
    connections: { default: variable('IN_MEMORY') ? memory(features) : sql({ connection, ...features }) },
    isolation: { maxProcesses: 1, ...(JSON.parse(variable('ISOLATION') || '{}') as object) },
    ...options,
  });
  return { module: class IsolatedAppModule {}, imports: [queues], providers: [Handlers] };
}
