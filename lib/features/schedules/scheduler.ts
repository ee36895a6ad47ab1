import {
  QueueConfigurationException,
  SchemaOutdatedException,
  type StateRecord,
  type StoreOutcome,
} from '../../contract/index.js';
import type { Feature, QueueConnection } from '../../queue/index.js';
import { type StateClient, type StateView, TIMER_PREFIX, type TimerReport } from '../../state/index.js';
import { errorFields, type WorkerContext, type WorkerFeature, type WorkerLog } from '../../worker/index.js';
import type { DeclaredSchedule } from './declared-schedule.js';
import {
  afterPush,
  decideDue,
  type Fireable,
  pushJobs,
  type ScheduleReport,
  type Step,
  withJob,
} from './firing.js';
import {
  decodeState,
  encodeState,
  newestPlan,
  type Plan,
  readableState,
  type ScheduleState,
  upcomingOf,
} from './schedule-record.js';
import { isSameTiming } from './timing.js';

/** The wait after a poll that found a due schedule which it could not claim, such as a locked row. */
const BUSY_MS = 100;
/** How often one of the workers records that a schedule is still declared. */
const SEEN_EVERY_MS = 60_000;

type Report = (report: ScheduleReport | TimerReport) => void;

/** The result of one poll. Times are on the store's clock. */
export interface Poll {
  readonly now: number;
  /** It may be too early, but never too late. It is Infinity if nothing will be due. */
  readonly nextDueAt: number;
}

/**
 * Fires the schedules of one connection. Every worker runs one, and conditional writes decide which of them fires.
 *
 * One write moves a schedule past a due time and adds that time's job as pending. The job is then pushed, and a second
 * write removes it. After a crash in between, another worker claims the schedule and pushes the same job.
 */
export class Scheduler implements WorkerFeature {
  readonly kind: string;
  readonly #connection: QueueConnection;
  readonly #declared = new Map<string, DeclaredSchedule>();
  /** For each declared schedule, what the last poll found. An unchanged record then needs no work until `until`. */
  readonly #idle = new Map<string, { version: string; until: number; nextDueAt: number }>();

  constructor(connection: QueueConnection) {
    this.#connection = connection;
    this.kind = connection.timers.kind;
  }

  get declared(): ReadonlyMap<string, DeclaredSchedule> {
    return this.#declared;
  }

  get client(): StateClient {
    return this.#connection.state('A schedule');
  }

  inWorker({ log }: WorkerContext): Feature {
    return fireSchedules(this.#connection, this, log);
  }

  declare(schedule: DeclaredSchedule): void {
    if ((this.#declared.get(schedule.name) ?? schedule) !== schedule) {
      throw new QueueConfigurationException(
        `${schedule.description} is declared twice on ${this.#connection.description}. Rename or remove one of them.`,
      );
    }
    this.#declared.set(schedule.name, schedule);
  }

  /** Stores the declared schedules that the store lacks, so that they can be managed before a worker has started. */
  async register(names: Iterable<string> = this.#declared.keys()): Promise<void> {
    await Promise.all(
      [...names].map(async (name) => {
        const schedule = this.#declared.get(name);
        if (schedule === undefined) return;
        await this.update(name, ({ record, now }) =>
          record === null ? schedule.seenIn(null, now) : undefined,
        );
      }),
    );
  }

  /** Applies `change` until no other writer came first. It returns undefined to leave the schedule alone. */
  update(
    name: string,
    change: (view: StateView) => Promise<ScheduleState | undefined> | ScheduleState | undefined,
    known?: StateView,
  ): Promise<StateView> {
    const encode = async (view: StateView) => {
      const state = await change(view);
      return state && encodeState(name, state);
    };
    return this.client.update(this.kind, name, encode, known);
  }

  /** Fires everything that is due at the store's time, and returns the ids of the pushed jobs. It is for tests. */
  async fireDue(report?: Report): Promise<string[]> {
    const ids: string[] = [];
    if (!this.#connection.hasStateStore) return ids;
    const collect: Report = (each) => {
      if (each.event.endsWith('.fired') && each.id !== undefined) ids.push(each.id);
      report?.(each);
    };
    const started = await this.poll(collect);
    for (let poll = started; poll.nextDueAt <= started.now;) poll = await this.poll(collect);
    return ids;
  }

  /** Returns when the next schedule is due on the store's clock, without firing it. It is for tests. */
  async nextDueAt(): Promise<number | null> {
    if (!this.#connection.hasStateStore) return null;
    // Without a lease, the claimed record stays due.
    const { now, records, nextDueAt } = await this.client.store.claimDue(this.kind, { limit: 1, leaseMs: 0 });
    const times = [records.length > 0 ? now : (nextDueAt ?? Infinity)];
    for (const schedule of this.#declared.values()) {
      const view = await this.#see(schedule, await this.client.read(this.kind, schedule.name));
      times.push(await this.#dueAt(schedule.name, view));
    }
    const earliest = Math.min(...times);
    return earliest === Infinity ? null : earliest;
  }

  /**
   * Fires one batch of due schedules and other timers. It throws if the store cannot be polled, and reports the error of a single
   * schedule. After the signal has aborted, it leaves the unfinished work to other workers.
   */
  async poll(report: Report, signal?: AbortSignal): Promise<Poll> {
    const { client, kind } = this;
    const [claimed, ...views] = await Promise.all([
      this.#connection.timers.claim(client),
      ...[...this.#declared.keys()].map((name) => client.read(kind, name)),
    ]);
    const guarded = (schedule: string, work: Promise<number>): Promise<number> =>
      work.catch((error: unknown) => {
        report({ event: 'schedule.failed', schedule, error });
        return Infinity;
      });
    const { now } = claimed;
    const times = await Promise.all([
      ...claimed.records.map((record) =>
        guarded(record.name, this.#fireClaimed(record, now, report, signal)),
      ),
      ...[...this.#declared.values()].map((schedule, index) =>
        guarded(schedule.name, this.#fireDeclared(schedule, views[index] as StateView, report, signal)),
      ),
    ]);
    const stored = claimed.nextDueAt ?? Infinity;
    const isBusy = claimed.records.length === 0 && stored <= now;
    return { now, nextDueAt: Math.min(isBusy ? now + BUSY_MS : stored, ...times) };
  }

  /** Returns the schedule as this process can fire it, or null if only other code can create its job. */
  fireable(name: string, state: ScheduleState): (Fireable & { readonly plan: Plan }) | null {
    const { template } = state;
    if (template !== null) {
      const plan = newestPlan(state);
      return { name, plan, rules: plan, templateAt: () => template };
    }
    const declared = this.#declared.get(name);
    const plan = declared && state.plans.find((each) => isSameTiming(each, declared.rules));
    return declared === undefined || plan === undefined ? null : { ...declared.on(this.#connection), plan };
  }

  async #fireClaimed(
    record: StateRecord,
    now: number,
    report: Report,
    signal?: AbortSignal,
  ): Promise<number> {
    if (record.name.startsWith(TIMER_PREFIX)) {
      await this.#connection.timers.fire(record, now, report, signal);
      return Infinity;
    }
    const view = await this.#push(record.name, { record, now }, report, signal);
    return this.#fire(record.name, view, report, signal);
  }

  async #fireDeclared(schedule: DeclaredSchedule, view: StateView, report: Report, signal?: AbortSignal) {
    const { name } = schedule;
    const idle = this.#idle.get(name);
    if (idle !== undefined && idle.version === view.record?.version && view.now < idle.until)
      return idle.nextDueAt;
    const seen = await this.#see(schedule, view);
    const nextDueAt = await this.#fire(name, seen, report, signal);
    // The schedule may still be due, and another worker of this process shares what is remembered here.
    if (signal?.aborted) return nextDueAt;
    const state = readableState(seen.record);
    const seenAt = (state && this.fireable(name, state)?.plan.seenAt) ?? 0;
    const until = Math.min(nextDueAt, seenAt + SEEN_EVERY_MS);
    this.#idle.set(name, { version: seen.record?.version ?? '', until, nextDueAt });
    return nextDueAt;
  }

  /** Records that the schedule is declared. A corrupt record is replaced, because the code has all that it needs. */
  #see(schedule: DeclaredSchedule, known: StateView): Promise<StateView> {
    const change = ({ record, now }: StateView): ScheduleState | undefined => {
      const state = readableState(record);
      const plan = state?.template === null ? this.fireable(schedule.name, state)?.plan : undefined;
      return plan !== undefined && now < plan.seenAt + SEEN_EVERY_MS
        ? undefined
        : schedule.seenIn(state, now);
    };
    return this.update(schedule.name, change, known);
  }

  /** Decides on the due jobs and pushes them. Returns when the schedule is due again. */
  async #fire(name: string, known: StateView, report: Report, signal?: AbortSignal): Promise<number> {
    if (signal?.aborted) return Infinity;
    const decided = await this.#commit(name, known, report, async (state, now) => {
      const schedule = this.fireable(name, state);
      // Pending jobs belong to the worker that decided on them, until its lease ends.
      if (schedule === null || state.pending.length > 0) return undefined;
      if (state.requested !== null)
        return withJob({ state: { ...state, requested: null }, reports: [] }, schedule, state.requested, now);
      if (state.paused) return undefined;
      const upcoming = await upcomingOf(name, state, schedule.plan);
      return upcoming.first > now ? undefined : decideDue(this.#connection, schedule, state, upcoming, now);
    });
    return this.#dueAt(name, decided.isApplied ? await this.#push(name, decided, report, signal) : decided);
  }

  async #push(name: string, view: StateView, report: Report, signal?: AbortSignal): Promise<StateView> {
    const pending = view.record === null ? [] : decodeState(view.record).pending;
    if (pending.length === 0) return view;
    const outcomes = await pushJobs(this.#connection, pending);
    // The backend may have been closed, which must not count as a rejection of the job.
    if (signal?.aborted && outcomes.some((outcome) => 'error' in outcome)) return view;
    const byId = new Map(pending.map(({ body }, index) => [body.id, outcomes[index] as StoreOutcome]));
    return this.#commit(name, view, report, (state, now) =>
      state.pending.some(({ body }) => byId.has(body.id)) ? afterPush(state, byId, now) : undefined,
    );
  }

  /** Stores a step, and reports it only then, so that workers that lose the race report nothing. */
  async #commit(
    name: string,
    known: StateView,
    report: Report,
    decide: (state: ScheduleState, now: number) => Promise<Step | undefined> | Step | undefined,
  ): Promise<StateView & { readonly isApplied: boolean }> {
    let step: Step | undefined;
    const change = async ({ record, now }: StateView) => {
      step = record === null ? undefined : await decide(decodeState(record), now);
      return step?.state;
    };
    const view = await this.update(name, change, known);
    for (const each of step?.reports ?? []) report({ ...each, schedule: name });
    return { ...view, isApplied: step !== undefined };
  }

  async #dueAt(name: string, { record, now }: StateView): Promise<number> {
    const state = readableState(record);
    const schedule = state && this.fireable(name, state);
    if (state === null || schedule === null || state.pending.length > 0) return Infinity;
    if (state.requested !== null) return now;
    return state.paused ? Infinity : (await upcomingOf(name, state, schedule.plan)).first;
  }
}

/** How soon a worker notices a schedule that another process has created or changed. */
const POLL_MS = 1_000;

const LEVELS = {
  'schedule.fired': 'debug',
  'schedule.skipped': 'warn',
  'schedule.failed': 'error',
  'timer.fired': 'debug',
  'timer.failed': 'error',
} as const;

/** Makes the worker take part in firing the schedules and other timers of its connection. Without a state store it does nothing. */
function fireSchedules(connection: QueueConnection, scheduler: Scheduler, log: WorkerLog): Feature {
  if (!connection.hasStateStore) return {};
  return {
    async beforeStart() {
      if (scheduler.declared.size > 0) await scheduler.client.store.connect();
    },
    async periodicTask(signal) {
      const report = ({ event, error, ...fields }: ScheduleReport | TimerReport): void => {
        if (error === undefined) log.worker(LEVELS[event], event, fields);
        else if (!signal.aborted) log.worker(LEVELS[event], event, { ...fields, ...errorFields(error) });
      };
      const startedAt = performance.now();
      try {
        const { now, nextDueAt } = await scheduler.poll(report, signal);
        return Math.max(0, Math.min(POLL_MS, Math.ceil(nextDueAt - now - (performance.now() - startedAt))));
      } catch (error) {
        if (signal.aborted) return null;
        // Without the tables no schedule can exist, and the worker may not need them.
        if (error instanceof SchemaOutdatedException && scheduler.declared.size === 0) return 30 * POLL_MS;
        throw error;
      }
    },
  };
}
