import { QueueSchedules } from '../../../lib/api/index.js';
import type { JobBody, NewJob } from '../../../lib/contract/index.js';
import {
  DeclaredSchedule,
  type ScheduleDeclaration,
  Scheduler,
} from '../../../lib/features/schedules/index.js';
import type { TimerReport } from '../../../lib/state/index.js';
import { fireTimers } from '../../../lib/testing/running/timers.js';
import {
  FeatureFixture,
  type Interceptor,
  memoryServers,
  type Servers,
} from '../../support/feature-fixture.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';

export type Declared = Omit<ScheduleDeclaration, 'job'> & Partial<ScheduleDeclaration>;

export const job = new LabelledJob('tick');

/** Stands for one process, with the schedules that its code declares. */
export class ScheduleFixture extends FeatureFixture {
  readonly schedules = new QueueSchedules(this.queue);
  readonly scheduler = this.connection.feature(Scheduler);
  readonly reports: TimerReport[] = [];

  constructor(servers: Servers, declared: readonly Declared[] = [], intercept?: Interceptor) {
    super(servers, intercept === undefined ? {} : { intercept });
    for (const each of declared) this.scheduler.declare(new DeclaredSchedule({ job: () => job, ...each }));
  }

  /** Fires what is due, and returns the due times of the pushed jobs. */
  async fire(): Promise<string[]> {
    const before = this.reports.length;
    await fireTimers(this.connection, (report) => this.reports.push(report));
    return this.reports
      .slice(before)
      .flatMap((each) => (each.event === 'schedule.fired' && each.scheduledAt) || []);
  }

  reported(event: TimerReport['event']): TimerReport[] {
    return this.reports.filter((report) => report.event === event);
  }

  /** Runs the jobs that are ready in the default queue. */
  async work(): Promise<void> {
    const worker = this.worker();
    while ((await this.queue.counts()).ready > 0) await worker.processNext(1);
  }
}

export const SOURCES = ['code', 'runtime'] as const;

/** Memory servers whose clock the test sets. */
export async function timedSite(start: string) {
  let now = Date.parse(start);
  const servers = await memoryServers({ clock: { now: () => now } });
  const process = (declared?: readonly Declared[], intercept?: Interceptor) =>
    new ScheduleFixture(servers, declared, intercept);
  return {
    servers,
    process,
    set: (time: string) => void (now = Date.parse(time)),
    advance: (seconds: number) => void (now += seconds * 1_000),
    /** Stores a schedule in either way. Returns a function that starts a new process which can fire it. */
    async create(source: (typeof SOURCES)[number], { name, ...options }: Omit<Declared, 'job'>) {
      const start = (intercept?: Interceptor) =>
        process(source === 'code' ? [{ name, ...options }] : [], intercept);
      if (source === 'code') await start().fire();
      else await start().schedules.upsert(name, { ...options, job });
      return start;
    },
  };
}

export function iso(...times: string[]): string[] {
  return times.map((time) => new Date(time).toISOString());
}

/** Collects the bodies that a process sends to the backend. */
export function collecting(bodies: JobBody[]): Interceptor {
  return (name, call, [jobs]) => {
    if (name === 'store') bodies.push(...(jobs as NewJob[]).map(({ body }) => JSON.parse(body)));
    return call();
  };
}
