import { onTestFinished } from 'vitest';
import type { MemoryOptions } from '../../lib/backends/memory/memory.js';
import { sleep } from '../../lib/internal/time.js';
import type { WorkerOptions } from '../../lib/worker/index.js';
import {
  FeatureFixture,
  type FeatureFixtureOptions,
  firedBy,
  type Interceptor,
  memoryServers,
} from './feature-fixture.js';
import { type Handler, LabelledJob } from './worker/worker-fixture.js';

export const job = (label = 'a') => new LabelledJob(label);
export const jobs = (count: number) => Array.from({ length: count }, (_, index) => job(`m${index}`));
export const never = new Promise<never>(() => undefined);

/** Delays the calls that `isSlow` selects. */
export function slow(ms: number, isSlow: (name: string, args: any[]) => boolean): Interceptor {
  return async (name, call, args) => {
    if (isSlow(name, args)) await sleep(ms);
    return call();
  };
}

/** Memory servers with a lease of 10 seconds and a clock that can skip, and the processes that use them. */
export async function openSite(capabilities: object = {}, options: MemoryOptions = {}) {
  let skippedMs = 0;
  const servers = await memoryServers({
    leaseSeconds: 10,
    clock: { now: () => Date.now() + skippedMs },
    ...options,
  });
  Object.assign(servers.jobs, { capabilities: { ...servers.jobs.capabilities, ...capabilities } });
  /** The labels of the jobs that started, in any process. */
  const runs: string[] = [];
  const site = {
    servers,
    runs,
    handler: (() => undefined) as Handler,
    process(intercept?: Interceptor, options: FeatureFixtureOptions = {}): FeatureFixture {
      const fixture = new FeatureFixture(servers, { ...options, ...(intercept && { intercept }) });
      fixture.handler = (delivery, each) => (runs.push(each.label), site.handler(delivery, each));
      onTestFinished(() => fixture.stop());
      return fixture;
    },
    /** Moves the clock, and fires the timers that are due. */
    async skip(seconds: number): Promise<void> {
      skippedMs += seconds * 1_000;
      await firedBy(main.connection);
    },
    jump: (seconds: number) => void (skippedMs += seconds * 1_000),
    async runAll(options: Partial<WorkerOptions> = {}): Promise<string[]> {
      const worker = main.worker(options);
      while ((await servers.jobs.count('default')).ready > 0) await worker.processNext(1);
      return runs;
    },
    /** Runs the next job in a process that dies just before it settles the job. */
    dieBeforeSettlement(): Promise<void> {
      return new Promise((died) => {
        const doomed = site.process((name, call) => (name === 'settle' ? (died(), never) : call()));
        void doomed.worker().processNext(1);
      });
    },
    stateOf: async (id: string | null | undefined) => (await main.queue.job(id as string).status())?.state,
  };
  const main = site.process();
  return Object.assign(site, { main, queue: main.queue, admin: main.admin });
}
