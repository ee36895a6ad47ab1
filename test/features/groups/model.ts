/* oxlint-disable vitest/no-standalone-expect -- a test calls these methods */
import { expect } from 'vitest';
import type { GroupLimits, QueueLimits } from '../../../lib/index.js';

/** All times are whole units. A unit is much longer than a run takes, so real time does not change what is due. */
export const UNIT_SECONDS = 100;

export interface ModelJob {
  readonly id: string;
  readonly group: string | null;
  readonly priority: number;
  rank: number;
  /** When its delay ends or, if it is leased, its lease. */
  dueAt: number;
  leased: boolean;
  /** Counts its deliveries. Only the latest one may settle it. */
  deliveries: number;
  /** Its completed attempts, without one that an expired lease is about to add. */
  attempts: number;
  /** It was never delayed or delivered, so it keeps its order of arrival on every backend. */
  inOrder: boolean;
}

/** The starts and the pause of the queue or of one group. */
class Scope {
  readonly starts: number[] = [];
  pausedUntil = 0;
  holder: ModelJob | null = null;
  /** How many other jobs started while this group could have. */
  passedOver = 0;

  constructor(readonly limits: GroupLimits = {}) {}

  /** A rate is checked by its definition, over every window, and not with the backends' algorithm. */
  allows(now: number, running: number): boolean {
    const { concurrency = Infinity, rate } = this.limits;
    if (now < this.pausedUntil || running >= concurrency) return false;
    if (rate === undefined) return true;
    const allowedSince = (time: number): number =>
      (rate.burst ?? 1) + ((now - time) * UNIT_SECONDS * rate.max) / rate.perSeconds;
    return this.starts.every((time, index) => this.starts.length - index + 1 <= allowedSince(time));
  }
}

/** What the contract says about one queue. It leaves open which group goes next. */
export class Model {
  now = 0;
  readonly jobs = new Map<string, ModelJob>();
  readonly queue: Scope;
  readonly groups: ReadonlyMap<string | null, Scope>;

  constructor(limits: QueueLimits, groups: readonly (string | null)[]) {
    this.queue = new Scope(limits);
    this.groups = new Map(groups.map((name) => [name, new Scope(name === null ? {} : limits.perGroup)]));
  }

  scope(group: string | null): Scope {
    return this.groups.get(group) as Scope;
  }

  /** The jobs that have a valid lease, in one group or in all. */
  running(group?: string | null): ModelJob[] {
    return this.#of(group).filter((job) => job.leased && job.dueAt > this.now);
  }

  ready(group?: string | null): ModelJob[] {
    return this.#of(group).filter((job) => job.dueAt <= this.now);
  }

  /** The jobs of which one may start next in this group, if the queue's own limits allow it. */
  candidates(group: string | null): ModelJob[] {
    const scope = this.scope(group);
    if (!scope.allows(this.now, this.running(group).length)) return [];
    const ready = this.ready(group).filter((job) => scope.holder === null || scope.holder === job);
    const highest = ready.filter((job) => ready.every((other) => other.rank <= job.rank));
    return highest.filter((job) => !job.inOrder || job === highest.find((other) => other.inOrder));
  }

  /** The groups that may start a job now. */
  startable(): (string | null)[] {
    if (!this.queue.allows(this.now, this.running().length)) return [];
    return [...this.groups.keys()].filter((group) => this.candidates(group).length > 0);
  }

  start(job: ModelJob, leaseUnits: number): void {
    expect(this.startable(), 'a job started against a limit').toContain(job.group);
    expect(this.candidates(job.group), 'a job started out of order').toContain(job);
    const scope = this.scope(job.group);
    for (const each of [this.queue, scope]) each.starts.push(this.now);
    if (scope.limits.ordered === true) scope.holder = job;
    if (job.leased) job.attempts += 1;
    Object.assign(job, { leased: true, inOrder: false, rank: job.priority, dueAt: this.now + leaseUnits });
    job.deliveries += 1;
  }

  remove(job: ModelJob): void {
    this.jobs.delete(job.id);
    if (this.scope(job.group).holder === job) this.scope(job.group).holder = null;
  }

  expectNoExcessLeases(): void {
    for (const [group, { limits }] of [[undefined, this.queue] as const, ...this.groups])
      expect(this.running(group).length, 'the valid leases').toBeLessThanOrEqual(
        limits.concurrency ?? Infinity,
      );
  }

  #of(group?: string | null): ModelJob[] {
    return [...this.jobs.values()].filter((job) => group === undefined || job.group === group);
  }
}
