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

export function jobWithSteps(name: string, options = {}) {
  class WithSteps extends LabelledJob {}
  Sensitive()(WithSteps, undefined, 1);
  Job({ name, args: ['label', 'secret'], steps: true, backoff: 0, ...options })(WithSteps);
  return WithSteps;
}

export const Order = jobWithSteps('Order');
export const Timed = jobWithSteps('Timed', { timeoutSeconds: 1 });
export const ShortLease = jobWithSteps('ShortLease', { leaseSeconds: 1 });
export const Patient = jobWithSteps('Patient', { backoff: undefined });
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
    const jobs = [LabelledJob, Order, Timed, ShortLease, Patient, Yearly];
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
    await this.work(this.name, fixture);
  }

  /** Runs the ready jobs of one queue. */
  async work(queue: string, fixture = this.main): Promise<void> {
    while ((await this.servers.jobs.count(queue)).ready > 0)
      await fixture.worker({ queues: [queue] }).processNext(0.001);
  }
}

/** A site in memory. Its time moves only by `pass()`, which then runs every ready job. */
export async function manualSite(options?: Site['options'], { capabilities = {}, ...memory } = {}) {
  const clock = { ms: Date.now(), now: () => clock.ms };
  const servers = await memoryServers({ clock, ...memory });
  Object.assign(servers.jobs, { capabilities: { ...servers.jobs.capabilities, ...capabilities } });
  // A broker cannot find a message by its id, so each of its tracked jobs has a record.
  if (capabilities.browse === false) Object.assign(servers.jobs, { outcomes: undefined });
  const site = new Site(servers, options);
  return Object.assign(site, {
    clock,
    pass: (seconds: number) => ((clock.ms += seconds * 1_000), site.drain()),
    async passEach(seconds: number, times: number) {
      for (let time = 0; time < times; time += 1) await this.pass(seconds);
    },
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

export const BROKER = { capabilities: { browse: false, unique: false, failedJobs: 'scan' } };

/** A site with a payment provider that honours idempotency keys. The calls that are named in `down` throw. */
export async function shop(...options: Parameters<typeof manualSite>) {
  const site = await manualSite(...options);
  const [down, keys, here] = [new Set<string>(), new Set<string>(), { queue: site.name }];
  let onCrash: () => void;
  const call = (name: string, key?: string) => {
    if (down.has(name)) throw new Error('Down.');
    if (!key || !keys.has(key)) site.ran.push(name);
    return (keys.add(key), name);
  };
  site.plain = call;
  const step = (steps: JobSteps, name: string, more = {}) =>
    steps.run(name, ({ idempotencyKey }) => call(name, idempotencyKey), more);
  const { admin } = site.main;
  return Object.assign(site, {
    down,
    here,
    admin,
    call,
    step,
    charge: (steps: JobSteps, name = 'charge') =>
      step(steps, name, { undo: (value) => call(`undo ${value}`) }),
    stateOf: async ({ id }) => (await site.main.queue.job(id).status())?.state,
    owed: async () => (await admin.steps.owing()).jobs.flatMap(({ undos }) => undos.map(({ name }) => name)),
    /** Ends every outage, and retries one job or all. */
    async repair(job?: { id: string }) {
      down.clear();
      const reply = await (job ? admin.failed.retry(job.id, here) : admin.failed.retryAll(here));
      return site.drain().then(() => reply);
    },
    /** Acts in a new process, which dies once the first matching request has been applied. */
    dieAfter: (request: RegExp, act: (process: FeatureFixture) => unknown) =>
      new Promise((died) => {
        let isDead = false;
        const intercept = async (_, send, args) => {
          const reply = isDead || (await send());
          if (!isDead && request.test(JSON.stringify(args))) died((isDead = true));
          return isDead ? new Promise(() => undefined) : reply;
        };
        void act(site.process({ intercept }));
      }),
    crash: () => new Promise(() => onCrash()),
    /** Drains the queue in a new process after each `crash()`. Returns how many have crashed. */
    async survive(most = 20) {
      for (let crashes = 0; crashes < most; crashes += 1) {
        let isDead = false;
        const died = new Promise((resolve) => (onCrash = () => resolve((isDead = true))));
        await Promise.race([
          died,
          site.drain(
            site.process({ intercept: (_, send) => (isDead ? new Promise(() => undefined) : send()) }),
          ),
        ]);
        if (!isDead) return crashes;
        site.clock.ms += 100_000;
      }
      return most;
    },
  });
}

export const childOf = async (job) => ({
  id: (await job.steps()).steps.find(({ childId }) => childId).childId,
});

/** Returns a function that begins a tree of jobs. Each handler is named after the label of its job. */
export const families =
  (memory) =>
  async (handlers, ...down: string[]) => {
    const site = await shop(undefined, { ...memory, failedJobs: { maxAgeSeconds: 365 * DAY } });
    for (const name of down) site.down.add(name);
    const code = (steps, label) =>
      handlers[label]({
        step: (name) => site.step(steps, name),
        charge: (name) => site.charge(steps, name),
        entity: () =>
          steps.run('entity', () => (site.call('entity'), site.down.has('value') ? new Map() : 1), {
            undo() {},
          }),
        nap: () => steps.sleep('nap', { seconds: 60 }),
        months: () => steps.sleep('months', { seconds: 70 * DAY }),
        later: (name) => steps.sleep('later', { seconds: 5 }).then(() => site.step(steps, name)),
        child: (name, options = site.here) =>
          steps.job(name, new (name in handlers ? Order : LabelledJob)(name), options),
      });
    const job = await site.begin(code, {}, new Yearly('order'));
    const end = async () => [await site.stateOf(job), (await site.main.queue.counts(site.name)).failed];
    return { site, job, end, child: await childOf(job) };
  };
