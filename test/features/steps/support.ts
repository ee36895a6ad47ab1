import { randomBytes } from 'node:crypto';
import { onTestFinished } from 'vitest';
import { Job, type JobDelivery, type JobSteps, Sensitive } from '../../../lib/jobs/index.js';
import type { PushOptions } from '../../../lib/queue/index.js';
import type { WorkerOptions } from '../../../lib/worker/index.js';
import { waitFor } from '../../support/eventually.js';
import {
  FeatureFixture,
  type FeatureFixtureOptions,
  firedBy,
  memoryServers,
  type Servers,
} from '../../support/feature-fixture.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';

export const DAY = 86_400;

function jobWithSteps(name: string, options = {}) {
  class WithSteps extends LabelledJob {}
  Sensitive()(WithSteps, undefined, 1);
  Job({ name, args: ['label', 'secret'], steps: true, ...options })(WithSteps);
  return WithSteps;
}

export const Order = jobWithSteps('Order');
export const Timed = jobWithSteps('Timed', { timeoutSeconds: 1 });
export const ShortLease = jobWithSteps('ShortLease', { leaseSeconds: 1 });
export const Yearly = jobWithSteps('Yearly', { steps: { deadlineSeconds: 365 * DAY } });

export type Code = (steps: JobSteps, label: string, delivery: JobDelivery) => unknown;

/** The processes of one test. They share a queue, the deployed code and a log of what has run. */
export class Site {
  readonly name = `q${randomBytes(5).toString('hex')}`;
  readonly ran: string[] = [];
  readonly main: FeatureFixture;
  code: Code = () => undefined;
  plain = (label: string): unknown => (this.ran.push(label), label);

  constructor(
    readonly servers: Servers,
    readonly options: (queue: string) => FeatureFixtureOptions = () => ({}),
  ) {
    this.main = this.process();
  }

  process(options: FeatureFixtureOptions = {}): FeatureFixture {
    const jobs = [LabelledJob, Order, Timed, ShortLease, Yearly];
    const fixture = new FeatureFixture(this.servers, { jobs, ...this.options(this.name), ...options });
    fixture.handler = (delivery, { label }) =>
      delivery.name === 'LabelledJob' ? this.plain(label) : this.code(delivery.steps, label, delivery);
    onTestFinished(() => fixture.stop());
    return fixture;
  }

  start(fixture = this.main, options: Partial<WorkerOptions> = {}): void {
    fixture.start({ queues: [this.name], ...options });
  }

  async push(options: PushOptions = {}, job = new Order('order')) {
    return this.main.queue.job((await this.main.queue.push(job, { queue: this.name, ...options })) as string);
  }

  /** Starts a worker and a job. */
  run(code: Code, options?: PushOptions, job?: LabelledJob) {
    this.code = code;
    this.start();
    return this.push(options, job);
  }

  /** The function of a step, which logs and returns its name. */
  note(name: string): () => string {
    return () => (this.ran.push(name), name);
  }

  undoable(steps: JobSteps, name: string): Promise<string> {
    return steps.run(name, this.note(name), { undo: (value) => this.ran.push(`undo ${value}`) });
  }

  parked(count = 1): Promise<boolean> {
    return waitFor('parked jobs', async () => (await this.main.admin.steps.count(this.name)) === count);
  }

  async drain(fixture = this.main): Promise<void> {
    await firedBy(fixture.connection);
    while ((await this.servers.jobs.count(this.name)).ready > 0)
      await fixture.worker({ queues: [this.name] }).processNext(0.001);
  }
}

/** A site in memory. Its time moves only by `pass()`, which then runs every ready job. */
export async function manualSite(options?: Site['options']) {
  const clock = { ms: Date.now(), now: () => clock.ms };
  const site = new Site(await memoryServers({ clock }), options);
  return Object.assign(site, {
    clock,
    pass: (seconds: number) => ((clock.ms += seconds * 1_000), site.drain()),
    async begin(code: Code, push?: PushOptions, job?: LabelledJob) {
      site.code = code;
      const tracked = await site.push(push, job);
      await site.drain();
      return tracked;
    },
  });
}

export const throwing = (error: unknown) => (): never => {
  throw error;
};
