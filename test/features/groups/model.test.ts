// @module-tag release
// @module-tag versions
// Each seed makes many calls.
/* oxlint-disable vitest/no-standalone-expect -- a test calls these methods */
import { expect, test } from 'vitest';
import {
  type BrowsingBackend,
  DEFERRED_RANK,
  type GroupingBackend,
  type Settlement,
} from '../../../lib/contract/index.js';
import type { QueuedJob, QueueLimits } from '../../../lib/index.js';
import type { OpenedStore } from '../../../lib/testing.js';
import { LONG } from '../../support/long.js';
import { Random } from '../../support/random.js';
import { WorkerFixture } from '../../support/worker/worker-fixture.js';
import { Model, type ModelJob, UNIT_SECONDS } from './model.js';
import { describeOnEachStore, LEASE_SECONDS } from './stores.js';

const QUEUE = 'default';
const GROUPS = ['a', 'b', 'c', null];
const LEASE_UNITS = LEASE_SECONDS / UNIT_SECONDS;
const STEPS = 100;

type Process = WorkerFixture<GroupingBackend & BrowsingBackend>;

function randomLimits(random: Random): QueueLimits {
  const concurrency = (most: number) => (random.chance(0.5) ? random.integer(1, most) : undefined);
  const rate = (most: number) =>
    random.chance(0.4)
      ? { max: random.integer(1, most), perSeconds: UNIT_SECONDS, burst: random.integer(1, 4) }
      : undefined;
  const ordered = random.chance(0.3);
  const perGroup = { concurrency: ordered ? 1 : concurrency(2), rate: rate(1), ordered };
  return { concurrency: concurrency(5), rate: rate(2), perGroup: random.chance(0.85) ? perGroup : undefined };
}

/** Does random things to a store and to the model, through two connections. */
class Run {
  /** Deliveries that their worker may still settle, however late. */
  readonly #held: { delivery: QueuedJob; job: ModelJob; number: number; process: Process }[] = [];

  constructor(
    readonly random: Random,
    readonly model: Model,
    readonly store: Required<OpenedStore>,
    readonly processes: readonly Process[],
  ) {}

  get process(): Process {
    return this.random.pick(this.processes);
  }

  async push(): Promise<void> {
    const { random, model } = this;
    const [group = null] = random.sample(GROUPS, 1);
    const [priority, delay] = [random.pick([0, 0, 0, 5, -5]), random.pick([0, 0, 0, 1, 2])];
    const id = String(
      await this.process.push('job', { group, priority, delaySeconds: delay * UNIT_SECONDS }),
    );
    const fresh = { leased: false, deliveries: 0, attempts: 0, inOrder: delay === 0 };
    model.jobs.set(id, { id, group, priority, rank: priority, dueAt: model.now + delay, ...fresh });
  }

  async reserve(limit = this.random.pick([1, 1, 2, 5])): Promise<void> {
    const { model, process } = this;
    const waiting = model.startable();
    const deliveries = (await process.connection.reserve([QUEUE], limit)) as QueuedJob[];
    for (const delivery of deliveries) {
      const job = model.jobs.get(delivery.id) as ModelJob;
      expect(job, 'a finished job was delivered').toBeDefined();
      model.start(job, LEASE_UNITS);
      expect(delivery.attempts, 'the attempt').toBe(job.attempts + 1);
      this.#held.push({ delivery, job, number: job.deliveries, process });
    }
    expect(deliveries.length).toBeLessThanOrEqual(limit);
    if (deliveries.length < limit)
      expect(model.startable(), 'jobs were left although they could start').toEqual([]);
    for (const [group, scope] of model.groups) {
      const isServed = deliveries.some(({ body }) => (body.group ?? null) === group);
      scope.passedOver = isServed || !waiting.includes(group) ? 0 : scope.passedOver + deliveries.length;
      expect(scope.passedOver, `the turns that ${group} waited`).toBeLessThan(GROUPS.length);
    }
  }

  async settle(
    operation = this.random.pick(['ack', 'ack', 'fail', 'release', 'defer', 'extend'] as const),
  ): Promise<void> {
    const { random, model } = this;
    const [held] = this.#held.splice(random.integer(0, this.#held.length - 1), 1);
    if (held === undefined) return;
    const { delivery, job, number, process } = held;
    const units = operation === 'extend' ? LEASE_UNITS : random.integer(0, 2);
    const changes = operation === 'defer' ? { rank: DEFERRED_RANK } : { attempts: delivery.attempts };
    const failure = { cause: 'fatal', error: 'Error', message: 'failed', stack: null };
    const seconds = units * UNIT_SECONDS;
    const fields = { followUps: [], failure, changes, seconds, delaySeconds: seconds };
    const [outcome] = await process.backend.settle([
      { operation, receipt: delivery.handle, ...fields } as Settlement,
    ]);
    // A lease that has expired may or may not have been reclaimed yet.
    const isLatest = job.deliveries === number && model.jobs.has(job.id);
    const allowed = !isLatest ? ['stale'] : job.dueAt > model.now ? ['applied'] : ['applied', 'stale'];
    expect(allowed, `the outcome of ${operation}`).toContain(outcome?.status);
    if (outcome?.status !== 'applied') return;
    if (operation === 'ack' || operation === 'fail') return model.remove(job);
    job.dueAt = model.now + units;
    if (operation === 'extend') this.#held.push(held);
    else Object.assign(job, { leased: false, ...changes });
  }

  /** A worker dies, and never settles its deliveries. */
  async crash(): Promise<void> {
    const { process } = this;
    this.#held.push(...this.#held.splice(0).filter((held) => held.process !== process));
  }

  /** The extra second makes the store's time pass the end of a unit for certain. */
  async pass(units = this.random.pick([1, 1, 2, LEASE_UNITS])): Promise<void> {
    this.model.now += units;
    await this.store.advance(units * UNIT_SECONDS + 1);
  }

  async pause(): Promise<void> {
    const { random, model } = this;
    const [[group = null], units] = [random.sample(GROUPS, 1), random.integer(1, 3)];
    const scope = group === null ? model.queue : model.scope(group);
    scope.pausedUntil = Math.max(scope.pausedUntil, model.now + units);
    await this.process.backend.pauseFor(QUEUE, group, units * UNIT_SECONDS);
  }

  async remove(): Promise<void> {
    const [job] = this.random.sample(
      [...this.model.jobs.values()].filter(({ leased }) => !leased),
      1,
    );
    if (job === undefined) return;
    expect(await this.process.backend.removeJob(QUEUE, job.id)).toBe(true);
    this.model.remove(job);
  }

  async check(): Promise<void> {
    const { model } = this;
    model.expectNoExcessLeases();
    const [ready, reserved] = [model.ready().length, model.running().length];
    const delayed = model.jobs.size - ready - reserved;
    expect(await this.process.backend.count(QUEUE)).toMatchObject({ ready, reserved, delayed });
  }

  /** Every job that is left must still run, and then no group may be left. */
  async finish(): Promise<void> {
    while (this.model.jobs.size > 0) {
      await this.reserve(10);
      if (this.#held.length === 0) await this.pass(10);
      while (this.#held.length > 0) await this.settle('ack');
    }
    await this.check();
    expect(await this.process.backend.limitStatus(QUEUE, 5)).toMatchObject({ groups: 0, largestGroups: [] });
  }
}

const WEIGHTS = { push: 8, reserve: 8, settle: 7, pass: 3, crash: 1, pause: 1, remove: 1, check: 2 };
const ACTIONS = Object.entries(WEIGHTS).flatMap(([name, weight]) =>
  Array<keyof typeof WEIGHTS>(weight).fill(name as never),
);

describeOnEachStore('random operations on groups', (open, name) => {
  const runs = ({ memory: 100, sqlite: 10, redis: 15 }[name] ?? 5) * (LONG ? 20 : 1);
  test.each(Array.from({ length: runs }, (_, index) => index + 1))(
    'keep every limit and strand no job, with seed %i',
    async (seed) => {
      const random = new Random(seed);
      const limits = randomLimits(random);
      const store = await open({ [QUEUE]: limits });
      const processes = [store.backend, await store.second()].map(
        (backend) => new WorkerFixture(backend) as Process,
      );
      const run = new Run(random, new Model(limits, GROUPS), store, processes);
      for (let step = 0; step < STEPS; step += 1) await run[random.pick(ACTIONS)]();
      await run.finish();
    },
  );
});
