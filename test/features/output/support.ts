import { onTestFinished } from 'vitest';
import { Job } from '../../../lib/jobs/index.js';
import {
  FeatureFixture,
  type FeatureFixtureOptions,
  firedBy,
  memoryServers,
} from '../../support/feature-fixture.js';
import { type Handler, LabelledJob } from '../../support/worker/worker-fixture.js';
import { Order } from '../steps/support.js';

/** Unlike `LabelledJob`, it has no secret. */
export class Chat {
  constructor(readonly label: string) {}

  handle(): void {}
}
Job({ args: ['label'], backoff: 0 })(Chat);

export const codeOf = (call: Promise<unknown>) =>
  call.then(
    () => null,
    ({ code }) => code,
  );

export async function dataOf(job, options?): Promise<unknown[]> {
  return (await Array.fromAsync(job.output(options))).map(({ data }) => data);
}

/** Memory servers with a clock that can skip. `reader` stands for a process without a worker. */
export async function openSite(shared: FeatureFixtureOptions = {}) {
  let skippedMs = 0;
  const servers = await memoryServers({ leaseSeconds: 3, clock: { now: () => Date.now() + skippedMs } });
  const jobs = [LabelledJob, Chat, Order];
  const site = {
    servers,
    handler: (() => undefined) as Handler,
    process(options: FeatureFixtureOptions = {}): FeatureFixture {
      const fixture = new FeatureFixture(servers, { track: true, jobs, ...shared, ...options });
      Object.assign(fixture.connection, { registry: () => fixture.registry });
      fixture.handler = (delivery, job) => site.handler(delivery, job);
      onTestFinished(() => fixture.stop());
      return fixture;
    },
    push: async (job: object = new Chat('a'), options = {}) =>
      reader.queue.job(await reader.queue.push(job, options)),
    /** Starts a worker and a job. */
    run(handler: Handler, job?: object, options?: object) {
      site.handler = handler;
      site.process().start();
      return site.push(job, options);
    },
    skip: (seconds: number) => ((skippedMs += seconds * 1_000), firedBy(reader.connection)),
    /** The pages and heads that are stored. */
    async stored() {
      const scans = await servers.state.stateStore().scans();
      const pages = await Promise.all(scans.map((scan) => scan({ limit: 1e6 })));
      return pages
        .flatMap(({ records }) => records)
        .filter(({ kind, name }) => `${kind} ${name}`.includes('output'));
    },
  };
  const reader = site.process();
  return Object.assign(site, { reader, admin: reader.admin });
}
