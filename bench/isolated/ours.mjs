// A worker under runWorker(). This file is also the entry of its children.
import 'reflect-metadata';
import * as lib from '../../dist/lib/index.js';
import { jobOver, SILENT } from '../compare/drivers/ours.mjs';
import { backendOf } from '../compare/testbed.mjs';
import { compute } from './compute.mjs';
import { drain } from './drain.mjs';

/** No child may end between two turns. */
const IDLE_SECONDS = 3_600;

export const commands = {
  drain,
  children: (library) => library.children,
  async startChild(library) {
    const succeeded = new Promise((resolve) => (library.onSucceeded = resolve));
    await library.pushMany([{}], 'empty');
    await succeeded;
  },
};

/** The provider of each kind of job. The name of the kind is its token. */
const WORK = {
  plain: { handled() {} },
  empty: { handled() {} },
  cpu: { handled: () => compute() },
};

const jobOf = (kind, queue) => jobOver(kind, { name: kind, queue, isolated: kind !== 'plain' });

/**
 * Registers a job for each of `kinds`, and drains the first. The worker watches `queueCount` queues, and a second kind
 * uses the second queue unless `sharesQueue` is set.
 */
export async function open(where, options) {
  const { queueName, concurrency, maxProcesses, kinds, queueCount = 1, sharesQueue } = options;
  process.env.BENCH_SETUP = JSON.stringify([where, options]);
  const queues = Array.from({ length: queueCount }, (_, index) => `${queueName}-${index}`);
  const jobs = new Map(kinds.map((kind, index) => [kind, jobOf(kind, queues[sharesQueue ? 0 : index])]));
  const library = { children: 0 };

  class Listener {
    succeeded() {
      library.onSucceeded();
    }
  }
  lib.OnJobEvent(lib.JobSucceeded)(Listener.prototype, 'succeeded');

  const module = {
    module: class BenchModule {},
    imports: [
      lib.KinetisQueueModule.forRoot({
        connections: { default: await backendOf(where.ours) },
        isolation: { entry: import.meta.url, maxProcesses, idleSeconds: IDLE_SECONDS },
      }),
    ],
    providers: [
      ...kinds.map((kind) => ({ provide: kind, useValue: WORK[kind] })),
      Listener,
      ...lib.provideJobs(...jobs.values()),
    ],
  };

  function configure(app) {
    [library.worker] = app.get(lib.QueueWorkers).list();
    library.pushMany = (payloads, kind = kinds[0]) => {
      const BenchJob = jobs.get(kind);
      const job = ({ invoice, address, at, note }) => new BenchJob(invoice, address, at, note);
      return app.get(lib.Queue).pushMany(payloads.map(job));
    };
  }

  return new Promise((resolve, reject) => {
    const log = ({ event }) => {
      if (event === 'worker.started') resolve(library);
      if (event === 'worker.child-started') library.children += 1;
    };
    const argv = [`--queue=${queues}`, `--concurrency=${concurrency}`];
    lib.runWorker(module, { argv, configure, logger: { ...SILENT, log } }).catch(reject);
  });
}

if (lib.isIsolatedProcess()) await open(...JSON.parse(process.env.BENCH_SETUP));
