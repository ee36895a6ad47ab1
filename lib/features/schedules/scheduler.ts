import {
  canBrowse,
  type ClearScope,
  QueueConfigurationException,
  type QueuedJob,
  type StoreOutcome,
} from '../../contract/index.js';
import { sleep } from '../../internal/time.js';
import type { Feature, QueueConnection } from '../../queue/index.js';
import {
  type Awaitable,
  CLOCK_TOLERANCE_MS,
  type RecordChange,
  Records,
  type Report,
  type StateView,
  TIMER_LEASE_MS,
  UnreadableRecord,
  WithEffects,
} from '../../state/index.js';
import type { WorkerContext, WorkerFeature } from '../../worker/index.js';
import { cancelUnlessRunning, looksPurged, Tracker } from '../tracking/index.js';
import { checkAhead } from './ahead.js';
import type { DeclaredSchedule } from './declared-schedule.js';
import { Deployments } from './deployments.js';
import { afterPush, allPushed, decideDue, type Fireable, pushJobs, type Transition } from './firing.js';
import { inQueueOfJob } from './following.js';
import { replacementClashes } from './name-clashes.js';
import { fireRequest } from './requests.js';
import { retireSchedules, type ScheduleSearch } from './retirement.js';
import {
  GROUP,
  isReplaceable,
  isRetired,
  newestPlan,
  type Plan,
  planFor,
  scheduleRecordType,
  type ScheduleState,
  type ScheduleView,
  SEEN_EVERY_MS,
  stateIn,
  upcomingOf,
  withoutOutdated,
  withReplaced,
  withRetired,
  withTimesUpTo,
} from './schedule-record.js';
import { ScheduleRuns } from './schedule-runs.js';

const PENDING_POLL_MS = 20;
/** The worker that has fired a declared schedule gets this head start for the next due time, so that workers rarely conflict. */
const HEAD_START_MS = 500;

interface Idle {
  readonly version: string;
  readonly since: number;
  readonly until: number;
  readonly nextDueAt: number;
  /** How long after the due time this process wakes up. */
  readonly lagMs: number;
}

export interface ScheduleDecision {
  /** Undefined leaves the schedule as it is. */
  readonly state: ScheduleState | undefined;
}

/**
 * Fires the schedules of one connection. Every worker takes part, and conditional writes decide which of them fires.
 *
 * One commit moves a schedule past a due time and stores that time's job. Where that takes several requests, the job is
 * pending in between. After a crash, another worker leases the schedule and pushes the same job.
 */
export class Scheduler implements WorkerFeature {
  readonly records: Records<ScheduleState>;
  readonly runs: ScheduleRuns;
  readonly deployments: Deployments;
  lastSearch: ScheduleSearch | undefined;
  readonly #connection: QueueConnection;
  readonly #declared = new Map<string, DeclaredSchedule>();
  /** For each declared schedule, what the last poll found. An unchanged record then needs no work until `until`. */
  readonly #idle = new Map<string, Idle>();

  constructor(connection: QueueConnection) {
    this.#connection = connection;
    this.records = new Records(
      () => connection.state('A schedule'),
      scheduleRecordType(connection.timers.kind),
    );
    this.runs = new ScheduleRuns(connection, this.records);
    this.deployments = new Deployments(connection, this);
    connection.timers.on('', this.records, async (name, view, report) => {
      const pushed = await this.#push(name, this.records.viewOf(view), report);
      return (await this.#fire(name, pushed, report)).nextDueAt;
    });
    connection.timers.onClockBack.push((isCertain) => this.#repairAll(isCertain));
  }

  /** A write also ends a lease that was taken by the wrong clock. At a worker's start, schedules follow their jobs. */
  async #repairAll(isClockBack: boolean): Promise<void> {
    const repaired = async (name: string, state: ScheduleState | null, now: number) => {
      const next = state && (await inQueueOfJob(this.#connection, this.deployments, name, state, now));
      return next && (isClockBack || next !== state) ? next : undefined;
    };
    await this.search((name, view) =>
      this.update(name, (state, { now }) => repaired(name, state, now), view),
    );
  }

  followJobs(): Promise<void> {
    return this.#repairAll(false);
  }

  /** Reads all schedules. */
  async search(visit?: (name: string, view: ScheduleView) => unknown): Promise<ScheduleSearch> {
    const inCode = new Map<string, ScheduleState>();
    let count = 0;
    await this.records.forEach(GROUP, (name, view) => {
      count += 1;
      if (view.value?.template === null) inCode.set(name, view.value);
      return visit?.(name, view);
    });
    return (this.lastSearch = { inCode, count, at: performance.now() });
  }

  get declared(): ReadonlyMap<string, DeclaredSchedule> {
    return this.#declared;
  }

  inWorker(worker: WorkerContext): Feature {
    return {
      ...(this.#connection.hasStateStore && {
        periodicTask: retireSchedules(this, worker),
        whileFetching: (signal: AbortSignal) => this.deployments.include(worker, signal),
      }),
      afterSettle: ({ job }, verdict) => ('delaySeconds' in verdict ? undefined : this.runs.record(job)),
    };
  }

  recordEnd(job: QueuedJob): Promise<void> | undefined {
    return this.runs.record(job);
  }

  beforeClear(queue: string, filter: ClearScope): Promise<void> {
    return this.afterClear(queue, filter, Infinity);
  }

  /** A job that a broker deletes would keep its status, and would block a schedule that waits for it. */
  async afterClear(queue: string, filter: ClearScope, purgedAt: number): Promise<void> {
    const { hasStateStore, backend } = this.#connection;
    if (!hasStateStore || canBrowse(backend) || filter.group !== undefined) return;
    const tracker = this.#connection.feature(Tracker);
    await this.records.forEach(GROUP, async (_, { value: state }) => {
      if (!state?.plans.some(({ overlap }) => overlap === 'skip')) return;
      for (const id of state.jobIds)
        if (looksPurged(await tracker.records.find(id), { queue, scope: filter, at: purgedAt }))
          await cancelUnlessRunning(tracker, id, null);
    });
  }

  declare(schedule: DeclaredSchedule): void {
    if ((this.#declared.get(schedule.name) ?? schedule) !== schedule) {
      throw new QueueConfigurationException(
        `${schedule.description} is declared twice on ${this.#connection.description}. Rename or remove one of them.`,
      );
    }
    this.#declared.set(schedule.name, schedule);
    this.#connection.timers.watched.set(schedule.name, (_, view, report) =>
      this.#fireDeclared(schedule, view, report),
    );
  }

  /** Stores or revives the declared schedules, so that they can be managed before a worker has started. */
  async register(names: Iterable<string> = this.#declared.keys()): Promise<void> {
    const schedules = [...names].flatMap((name) => this.#declared.get(name) ?? []);
    await Promise.all(
      schedules.map((schedule) =>
        this.update(schedule.name, (state, { record, now }) => {
          if (record === null) return schedule.seenIn(null, now);
          return state && isRetired(state) ? { ...withRetired(state, false), revivedAt: now } : undefined;
        }),
      ),
    );
  }

  /** Like `Records.update()`. It also repairs a schedule that was written while the store's clock was ahead. */
  async update(name: string, change: RecordChange<ScheduleState>, known?: StateView): Promise<ScheduleView> {
    const gather = (view: ScheduleView) => change(view.value, view);
    return (await this.#decide(name, gather, (next) => next, known)).view;
  }

  /** Like `update()`, with the arguments and the result of `Records.decide()`. */
  async #decide<Facts>(
    name: string,
    gather: (view: ScheduleView) => Awaitable<Facts>,
    change: (facts: Facts, view: ScheduleView) => Awaited<ReturnType<RecordChange<ScheduleState>>>,
    known?: StateView,
  ): Promise<{ facts: Facts; view: ScheduleView }> {
    const attempt = async (stored: ScheduleView) => {
      const repaired = { ...stored, value: stored.value && withTimesUpTo(stored.now, stored.value) };
      const facts = await gather(repaired);
      const next = change(facts, repaired);
      if (next && !isReplaceable(stored)) throw new UnreadableRecord(this.records.kind, name);
      return { facts, next: next ?? (repaired.value === stored.value ? undefined : repaired.value) };
    };
    const { facts: counted, view } = await this.records.decide(name, attempt, ({ next }) => next, known);
    return { facts: counted.facts, view };
  }

  /** Like `update()`, for a change that stores a plan. It warns if that replaces the schedule of another application. */
  async updatePlan(
    name: string,
    change: (state: ScheduleState | null, now: number) => Promise<ScheduleState> | undefined,
    known?: StateView,
  ): Promise<ScheduleView> {
    const view = await this.update(
      name,
      async (state, { now }) => {
        const next = await change(state, now);
        return next && withReplaced(state, next, now);
      },
      known,
    );
    const { value: state, now } = view;
    if (state === null || state.replaced?.at !== newestPlan(state).seenAt) return view;
    // The plan is stored, so an error here must not fail the call.
    const deployments = await this.deployments.list().catch(() => []);
    this.deployments.warn(replacementClashes(name, state, deployments, now));
    return view;
  }

  /**
   * Stores the state of a decision and pushes its pending jobs. It first waits up to a lease for another process's push.
   * Returns the decision of the attempt that counted.
   */
  async updateAndPush<Decision extends ScheduleDecision>(
    name: string,
    decide: (state: ScheduleState | null, now: number) => Promise<Decision>,
  ): Promise<Decision> {
    const tracker = this.#connection.feature(Tracker);
    for (let waitedMs = 0; ; waitedMs += PENDING_POLL_MS) {
      const gather = async ({ value: state, now }: ScheduleView) =>
        state?.pending.length && waitedMs < TIMER_LEASE_MS ? null : decide(state, now);
      const { facts: decision, view } = await this.#decide(name, gather, (facts, { value: state, now }) => {
        const next = facts?.state;
        if (!next?.pending.length || state?.pending.length) return next;
        const completion = () => tracker.storing(next.pending, allPushed(next, now).state, true);
        return new WithEffects(next, { completion });
      });
      if (decision?.state !== undefined) await this.#push(name, view, () => undefined);
      if (decision !== null) return decision;
      await sleep(PENDING_POLL_MS);
    }
  }

  /** Returns the schedule as this process can fire it, or null if only other code can create its job. */
  fireable(name: string, state: ScheduleState): (Fireable & { readonly plan: Plan }) | null {
    const { template } = state;
    if (template !== null) {
      const plan = newestPlan(state);
      return { name, plan, rules: plan, templateAt: () => template };
    }
    const declared = this.#declared.get(name);
    const plan = declared && planFor(state, declared.rules);
    return declared === undefined || plan === undefined ? null : { ...declared.on(this.#connection), plan };
  }

  async #fireDeclared(schedule: DeclaredSchedule, view: StateView, report: Report): Promise<number> {
    const { name } = schedule;
    const idle = this.#idle.get(name);
    if (
      idle !== undefined &&
      idle.version === view.record?.version &&
      view.now >= idle.since &&
      view.now < idle.until
    )
      return idle.nextDueAt + idle.lagMs;
    const seen = await this.#see(schedule, view);
    const { nextDueAt, hasDecided } = await this.#fire(name, seen, report);
    const hasLost = idle !== undefined && (idle.lagMs > 0 || idle.nextDueAt <= view.now);
    const lagMs = hasLost && !hasDecided ? HEAD_START_MS : 0;
    const seenAt = (seen.value && this.fireable(name, seen.value)?.plan.seenAt) ?? 0;
    const until = Math.min(nextDueAt, seenAt + SEEN_EVERY_MS);
    this.#idle.set(name, {
      version: seen.record?.version ?? '',
      since: view.now - CLOCK_TOLERANCE_MS,
      until,
      nextDueAt,
      lagMs,
    });
    return nextDueAt + lagMs;
  }

  /** Records that the schedule is declared. A corrupt record without a job is replaced, because the code has all that it needs. */
  #see(schedule: DeclaredSchedule, known: StateView): Promise<ScheduleView> {
    const isStarting = !this.#idle.has(schedule.name);
    const change = (stored: ScheduleState | null, now: number) => {
      const state = stored && isStarting ? withoutOutdated(stored, schedule.rules, now) : stored;
      const plan = state?.template === null ? this.fireable(schedule.name, state)?.plan : undefined;
      return plan !== undefined && plan.retiredAtCursor === undefined && now < plan.seenAt + SEEN_EVERY_MS
        ? undefined
        : schedule.seenIn(state, now);
    };
    return this.updatePlan(schedule.name, change, known);
  }

  /** Decides on the due jobs and pushes them. Returns when the schedule is due again. */
  async #fire(
    name: string,
    known: StateView,
    report: Report,
  ): Promise<{ nextDueAt: number; hasDecided: boolean }> {
    const decided = await this.#commit(name, known, report, async (stored, now) => {
      const checked = await checkAhead(this.#connection.feature(Tracker), stored, now);
      const state = await inQueueOfJob(this.#connection, this.deployments, name, checked, now);
      const schedule = this.fireable(name, state);
      // Pending jobs belong to the worker that decided on them, until its lease ends.
      if (schedule === null || state.pending.length > 0) return undefined;
      if (state.requested !== null)
        return fireRequest(this.#connection.feature(Tracker), schedule, state, state.requested, now);
      if (state.paused) return undefined;
      const upcoming = await upcomingOf(name, state, schedule.plan);
      if (upcoming.first <= now) return decideDue(this.#connection, schedule, state, upcoming, now);
      return checked === stored ? undefined : { state, reports: [] };
    });
    const view = decided.isApplied ? await this.#push(name, decided, report) : decided;
    return { nextDueAt: await this.#nextDueAt(name, view), hasDecided: decided.isApplied };
  }

  async #nextDueAt(name: string, { value: state, now }: ScheduleView): Promise<number> {
    const schedule = state && this.fireable(name, state);
    if (state === null || schedule === null || state.pending.length > 0) return Infinity;
    if (state.requested !== null) return now;
    return state.paused ? Infinity : (await upcomingOf(name, state, schedule.plan)).first;
  }

  async #push(name: string, view: ScheduleView, report: Report): Promise<ScheduleView> {
    const pending = stateIn(view)?.pending ?? [];
    if (pending.length === 0) return view;
    const renew = () => this.update(name, (state) => (state?.pending.length ? state : undefined));
    const outcomes = await pushJobs(this.#connection, pending, view.now, renew);
    const byId = new Map(pending.map(({ body }, index) => [body.id, outcomes[index] as StoreOutcome]));
    return this.#commit(name, view, report, (state) =>
      state.pending.some(({ body }) => byId.has(body.id)) ? afterPush(state, byId, view.now) : undefined,
    );
  }

  /** Stores a transition, and reports it only then, so that workers that lose the race report nothing. */
  async #commit(
    name: string,
    known: StateView,
    report: Report,
    decide: (state: ScheduleState, now: number) => Promise<Transition | undefined> | Transition | undefined,
  ): Promise<ScheduleView & { readonly isApplied: boolean }> {
    const gather = (current: ScheduleView) => {
      const state = stateIn(current);
      return state === null ? undefined : decide(state, current.now);
    };
    const change = (decided: Transition | undefined, current: ScheduleView) => {
      const next = decided?.state;
      if (!next?.pending.length || stateIn(current)?.pending.length) return next;
      const completion = () =>
        this.#connection.feature(Tracker).storing(next.pending, allPushed(next, current.now).state);
      return new WithEffects(next, { completion });
    };
    const { facts: transition, view } = await this.#decide(name, gather, change, known);
    const stored = view.value?.pending.length === 0 ? transition?.state : undefined;
    for (const { queue, body } of stored?.pending ?? [])
      this.#connection.telemetry
        .startPush(body.id, body.class, queue)
        .end(undefined, [{ status: 'applied' }]);
    for (const each of [
      ...(transition?.reports ?? []),
      ...(stored ? allPushed(stored, view.now).reports : []),
    ])
      report({ ...each, schedule: name });
    return { ...view, isApplied: transition !== undefined };
  }
}
