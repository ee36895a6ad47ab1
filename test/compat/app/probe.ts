// Prints, as JSON, names that the installed package has at run time.
import 'reflect-metadata';
import { Module } from '@nestjs/common';
import {
  DeferJobException,
  Handle,
  Job,
  JobDelivery,
  KinetisQueueModule,
  memory,
  provideJobs,
  Queue,
  runWorker,
  type RunWorkerOptions,
} from '@kinetis/nestjs-queue';

interface LogLine {
  readonly event?: string;
  readonly variables?: readonly string[];
}

/** Is deferred once, and then throws in both of its attempts if `fails` is set. */
@Job({ maxAttempts: 2, backoff: 0 })
class Eventful {
  constructor(readonly fails: boolean) {}

  @Handle()
  handle(delivery: JobDelivery): void {
    if (delivery.deferrals === 0) throw new DeferJobException(0.01);
    if (this.fails) throw new Error('This job always fails.');
  }
}

// The connection is given in code, so no variable can make the probe connect to a server.
@Module({
  imports: [KinetisQueueModule.forRoot({ connections: { default: memory() } })],
  providers: provideJobs(Eventful),
})
class ProbeModule {}

async function workerLog(options: RunWorkerOptions): Promise<LogLine[]> {
  const lines: LogLine[] = [];
  const log = (line: LogLine) => void lines.push(line);
  const logger = { log, error: log, warn: log, debug: log };
  await runWorker(ProbeModule, { logger, exit: () => undefined, ...options });
  return lines;
}

const probes = {
  async exports(specifiers: string[]) {
    const names: string[] = [];
    for (const specifier of specifiers) {
      for (const [name, value] of Object.entries(await import(specifier))) {
        names.push(`${specifier} ${name} (${typeof value})`);
      }
    }
    return names;
  },

  /** Sets all the variables, and returns those that the worker reports as used with any of the backends. */
  async variables(variables: string[]) {
    const used: string[] = [];
    for (const backend of ['sql', 'redis', 'rabbitmq', 'sqs']) {
      const env = {
        ...Object.fromEntries(variables.map((variable) => [variable, '1'])),
        QUEUE_CONNECTIONS: 'default,other',
        QUEUE_CONNECTION: backend,
        QUEUE_OTHER_CONNECTION: backend,
        QUEUE_CONNECTION_NAME: 'default',
        QUEUE_RENEW_LEASES: 'true',
      };
      const lines = await workerLog({ env, argv: ['--max-time=0.01'] });
      used.push(...(lines.find(({ event }) => event === 'worker.environment')?.variables ?? []));
    }
    return used;
  },

  async events() {
    const lines = await workerLog({
      argv: ['--max-jobs=5', '--health-port=0'],
      configure: async (app) =>
        void (await app.get(Queue).pushMany([new Eventful(false), new Eventful(true)])),
    });
    // Whether a job is still running when the worker reaches its limit is a matter of timing.
    return lines.flatMap(({ event }) => (event === undefined || event === 'worker.draining' ? [] : [event]));
  },
};

const [name, ...args] = process.argv.slice(2);
console.log(JSON.stringify(await probes[name as keyof typeof probes](args)));
process.exit(0);
