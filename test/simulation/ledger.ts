// What happened in one run. The checks read nothing else. Times are milliseconds since the start, and Infinity means never.
import type { JobDelivery, OutputPiece } from '../../lib/index.js';
import { clock, type Process } from './clock.js';
import { type Code, type JobPlan, type Plan, type PlannedEvent, type StepPlan, TENANTS } from './plan.js';
import { erasableMarker, MARKER } from './secrets.js';

/** A call of the public API. One that threw, or whose process was killed, never ends, because it can still take effect. */
export interface Action {
  type: string;
  event: PlannedEvent;
  process: Process;
  at: number;
  endedAt: number;
  /** It is absent if the action concerns a whole queue. */
  job?: Job;
  reply?: any;
  hasThrown?: true;
  /** The ids of the failed parents that a retry has named. */
  parents?: string[];
  /** The new argument of a rerun. */
  correction?: string;
  /** The data of a signal. */
  signal?: string;
  /** Only for the creation of a batch or flow: its last known status. */
  batch?: any;
  /** Each change of that batch's state. */
  batchStates?: { at: number; state: string; reason: string | null }[];
  /** When `seal()` was called. */
  sealedAt?: number;
  /** The message of the error with which `result()` has rejected. */
  message?: string;
}

/** A request that the sweep can hit. */
export interface Request {
  /** Its place among all requests of the run, including the polls. */
  number: number;
  process: Process;
  at: number;
  phase: string;
  call: string;
  /** Its arguments, or the reply to a poll. */
  text: string;
  /** Its method, or `ack` or `store` for a commit that does that. */
  action: string;
  isWrite: boolean;
  /** It is a poll that has got a job or a timer. */
  isFetch: boolean;
  /** A broker can apply it twice, or lose it although it confirms it. */
  mayRepeat: boolean;
  followsCode: boolean;
  /** The timer that its process was handling. */
  firing?: { timer: string };
}

/** One call of a handler without steps, of a step or of an undo. */
export interface Run {
  job: Job;
  type: 'handler' | 'step' | 'undo' | 'middleware';
  code: Code;
  does: string;
  step?: StepPlan;
  idempotencyKey?: string;
  delivery?: JobDelivery;
  process: Process;
  deliveredAt: number;
  /** A step can store a checkpoint before its work starts. */
  calledAt?: number;
  /** When the handler called `steps.run()`. */
  askedAt?: number;
  /** The number of the attempt, as the library has reported it. */
  attempt?: number;
  at: number;
  endedAt: number;
  outcome?: string;
  /** It has got the data of `updateData()`. */
  isUpdated?: true;
  /** The secrets that its error quotes. */
  quoted?: string;
  abortedAt: number;
  abortReason?: string;
  /** What it has passed to `write()`. */
  pieces?: { data: string; at: number }[];
}

/** One call of `spend()`. */
export interface Spend {
  run: Run;
  amount: number;
  at: number;
  endedAt: number;
  error?: Error;
  /** A refund has a negative difference, and a surcharge a positive one. */
  correction?: { difference: number; at: number; endedAt: number };
}

/** A piece of output, and when a reader got it. */
export type Piece = OutputPiece<string> & { at: number };

/** One call of `output()`. */
export interface Reading {
  job: Job;
  process: Process;
  after?: string;
  at: number;
  endedAt: number;
  pieces: Piece[];
  /** It is `ended` with its job, `left` if the reader has stopped, the name of an error about a deletion, or `threw`. */
  end?: string;
}

/** What a call of `steps.run()` or `steps.job()` has given the handler, also in a replay. */
export interface StepResult {
  step: StepPlan;
  at: number;
  value?: any;
  error?: any;
}

/** A pause that a handler or an operator has asked for. It surely holds from `at` to `until`. */
export interface Pause {
  calledAt: number;
  at: number;
  until: number;
  group?: string;
}

/** The effect of a step, as a payment provider keeps it: once for each idempotency key. */
export interface Charge {
  run: Run;
  /** When the handler first got the step's value. */
  finishedAt: number;
  refundedAt: number;
  undoKey?: string;
}

function keyOf({ options: { uniqueKey, debounce, jobId, deduplication } }: JobPlan) {
  const keys = { key: uniqueKey, debounce: debounce?.key, jobId, deduplication: deduplication?.id };
  return Object.entries(keys)
    .find(([, key]) => key)
    ?.join(' ');
}

export class Job {
  /** The features, actions and faults that concerned it. */
  readonly tags = new Set<string>();
  readonly deliveries: { at: number; process: Process }[] = [];
  /** When each process first made a request about it. */
  readonly processes = new Map<Process, number>();
  readonly runs: Run[] = [];
  readonly results: { at: number; value: string; run?: Run }[] = [];
  /** Each change of its status, without the times at which it had none. */
  readonly statuses: { at: number; state: string; result: unknown; error: unknown }[] = [];
  /** The whole status when its state last changed. */
  lastStatus?: any;
  /** Each call of its handler, including the replays. */
  readonly entries: { at: number; deliveredAt: number; process: Process }[] = [];
  /** For each call of its handler, the order in which its steps have ended. */
  readonly orders: StepPlan[][] = [];
  readonly stepResults: StepResult[] = [];
  /** Each stay among the failed jobs. */
  readonly failures: { at: number; endedAt: number; cause: string; error: string }[] = [];
  /** The calls of its `@OnJobFailed()` method, if that takes time. */
  readonly hooks: { at: number; endedAt: number }[] = [];
  /** Log entries, events and callbacks. */
  readonly reports: { at: number; event: string; step?: string }[] = [];
  readonly waits: { step: StepPlan; at: number; endedAt: number; signal?: string; name?: string }[] = [];
  /** When a message of it was stored or acked. */
  readonly moves: number[] = [];
  storedAt = Infinity;
  /** When its latest message was acked. */
  ackedAt = Infinity;
  touchedAt = 0;
  /** When it first failed permanently. */
  failedAt = Infinity;
  /** The job before it in its chain. */
  previous?: Job;
  hasFinishedStep = false;
  /** When a job that has gained steps first finished one. */
  steppedAt = Infinity;
  /** The steps whose undos `admin.steps.owing()` lists. */
  owed: string[] = [];
  /** One of them has no value for its undo. */
  isUncertain = false;
  purgedBy?: { hasWarnedOfClear?: boolean };
  scheduledAt?: number;
  /** The id that the BullMQ classes show, once it is stored. */
  shownId?: string;
  /** The progress that its handler reported last. */
  progress?: string;
  /** What `delivery.results()` returned. */
  inputs?: Record<string, unknown>;

  constructor(
    readonly plan: JobPlan,
    readonly id: string,
    /** For a child, it is that of its first ancestor. */
    readonly push: Action,
    readonly parent: Job | undefined,
    /** A schedule and a retried parent can create several jobs from one plan. */
    readonly name: string,
  ) {
    this.ancestry = [this, ...(parent?.ancestry ?? [])];
    this.root = parent?.root ?? this;
    this.key = keyOf(plan);
    this.isBullMq = plan.class === 'bullmq';
    this.mayHaveSteps = plan.class?.endsWith('steps');
    this.isMember = /batch|flow/.test(push.type) && push.event.jobs.includes(plan);
    this.maxAttempts = plan.options.maxAttempts ?? plan.options.attempts ?? 1;
  }

  get isAccepted(): boolean {
    return this.storedAt < Infinity || this.push.reply?.includes(this.id) || this.previous?.isAccepted;
  }

  /** It was pushed without a record. */
  get isLazy() {
    return this.tags.has('lazy');
  }

  get hasStatus() {
    return this.statuses.length > 0;
  }

  /** A step's own options come before those of its job. */
  retriesOf(step?: StepPlan) {
    const { backoff = this.isBullMq ? 0 : { base: 1, factor: 4, max: 3_600, jitter: 0.2 } } =
      this.plan.options;
    return { maxAttempts: this.maxAttempts, backoff, ...step?.retries };
  }

  touch(process: Process) {
    this.touchedAt = clock.now;
    if (!this.processes.has(process)) this.processes.set(process, clock.now);
  }

  stateAt(time: number) {
    return this.statuses.findLast(({ at }) => at <= time)?.state;
  }

  firstTime(state: string) {
    return this.statuses.find((status) => status.state === state)?.at ?? Infinity;
  }

  get hasEverFailed() {
    return this.failedAt < Infinity;
  }

  get isListedAsFailed() {
    return this.failures.at(-1)?.endedAt === Infinity;
  }

  /** Its status if it has one. Otherwise it follows from its runs and from the failed jobs. */
  get state() {
    if (this.hasStatus) return this.stateAt(Infinity);
    const [succeededAt, failedAt] = [this.results.at(-1)?.at ?? -1, this.failures.at(-1)?.at ?? -1];
    if (this.isListedAsFailed || failedAt > succeededAt) return 'failed';
    return succeededAt < 0 ? 'waiting' : 'succeeded';
  }

  toString() {
    return this.name;
  }
}

/** Describes a violation, as in broken`rule: Text.` */
export function broken(strings: TemplateStringsArray, ...values: unknown[]) {
  const [, rule, text] = String.raw(strings, ...values).match(/^(.*?): (.*)/s);
  return { rule, text };
}

export type Violation = ReturnType<typeof broken>;

/** The rules treat an erased job like one that was cancelled and deleted. Unlike `forget`, none of these gives up an undo. */
const LIKE_ERASE = ['erase', 'cancel', 'flush', 'wipeHistory'];

export class Ledger {
  readonly jobs: Job[] = [];
  readonly actions: Action[] = [];
  readonly runs: Run[] = [];
  readonly charges = new Map<string, Charge>();
  readonly faults: { type: string; process: Process; at: number; ms: number }[] = [];
  readonly pauses: Pause[] = [];
  readonly spends: Spend[] = [];
  readonly readings: Reading[] = [];
  /** Only the sweep lists them. */
  readonly requests: Request[] = [];
  readonly hits: Plan['hits'];
  readonly violations: Violation[] = [];
  readonly occurred = new Set<string>();
  readonly story: string[] = [];
  /** When the last thing happened. */
  notedAt = 0;
  readonly settings: Plan['settings'];
  readonly queues: string[];
  readonly leaseMs: number;
  readonly isBroker: boolean;
  readonly keepsFailedJobs: boolean;
  /** The run has no faults, so none of their exceptions applies. */
  readonly isCalm: boolean;
  repairedAt = Infinity;
  /** What the servers had of a job after its erasure. */
  readonly traces: { job: Job; at: number; line: string }[] = [];
  /** How many operators are still repeating `erase()`. */
  erasures = 0;
  /** When the erasure that follows the repair began. */
  lastErasureAt = Infinity;
  /** The names of the jobs that match the filter of `erase()`, if the plan has that action. */
  readonly #erasedNames?: string[];
  readonly #erasable = new Set<string>();
  readonly #plans = new Map<string, [JobPlan, Action]>();
  /** Faults occur only in the first phase. In the last, an operator retries every failed job. */
  phase: 'faults' | 'recovery' | 'repair' = 'faults';
  /** Starts the events that are aimed at a moment. Returns how long they hold up its call. */
  onMoment: (job: Job, moment: string, process?: Process) => number;

  constructor({ settings, hits, events }: Plan) {
    this.#erasedNames = events.find(({ type }) => type === 'erase')?.options?.names;
    this.hits = hits;
    this.settings = { ...settings };
    this.queues = settings.queues ?? ['default'];
    this.isCalm = settings.isCalm === true;
    this.isBroker = settings.profile === 'broker';
    this.keepsFailedJobs = settings.failedJobs !== false;
    this.leaseMs = settings.leaseSeconds * 1_000;
  }

  note(text: string, process = clock.process) {
    if (!text.startsWith(' ')) this.notedAt = clock.now;
    if (/^(calls|starts|ends) /.test(text)) process.hasRunCode = true;
    this.story.push(`${(clock.now / 1_000).toFixed(3).padStart(9)}  ${process.name.padEnd(9)}${text}`);
  }

  tag(names: unknown, ...jobs: (Job | undefined)[]) {
    for (const name of [names].flat().filter(Boolean))
      for (const tags of [this.occurred, ...jobs.map((job) => job?.tags)]) tags?.add(name);
  }

  report(violation: Violation) {
    if (!this.violations.some(({ text }) => text === violation.text)) this.violations.push(violation);
  }

  /** A value of a job that must be erased, or be stored only encrypted. In other runs it is empty. */
  secret(place: string, plan?: JobPlan) {
    if (plan && this.isErasable(plan)) return erasableMarker(plan.name);
    return this.settings.encryptionKeys ? `${MARKER}(${place})` : '';
  }

  /** The sensitive argument of a job. Encryption does not cover the BullMQ classes. */
  secretOf(plan: JobPlan) {
    const isPlain = plan.class === 'bullmq' && !this.isErasable(plan);
    return isPlain ? '' : this.secret(`argument of ${plan.name}`, plan);
  }

  tenantOf({ name }: JobPlan) {
    return this.#erasedNames && (this.#erasedNames.includes(name) ? TENANTS.erased : TENANTS.kept);
  }

  /** The options of a job's push. */
  optionsOf(plan: JobPlan): JobPlan['options'] {
    const tenant = plan.class !== 'bullmq' && this.tenantOf(plan);
    return tenant ? { ...plan.options, metadata: { tenant } } : plan.options;
  }

  /** The data of a job of the BullMQ classes. */
  dataOf(plan: JobPlan) {
    const tenant = this.tenantOf(plan);
    return { name: plan.name, ...(tenant && { tenant, pin: this.secretOf(plan) }) };
  }

  /** Whether a job or one of its ancestors matches the filter of `erase()`. */
  isErasable({ name }: Pick<JobPlan, 'name'>) {
    return this.#erasable.has(name);
  }

  pushOf({ name }: JobPlan) {
    return this.#plans.get(name)[1];
  }

  expect(plan: JobPlan, push: Action, isErasable = false) {
    if (isErasable || this.tenantOf(plan) === TENANTS.erased) this.#erasable.add(plan.name);
    this.#plans.set(plan.name, [plan, push]);
    for (const { child } of plan.steps ?? []) if (child) this.expect(child, push, this.isErasable(plan));
  }

  /** Returns the job with this id and data, and adds it if it is new. The pushes of a debounce burst share their id. */
  job(id: string, data: { name: string; parent?: string }) {
    const namesakes = this.named(data.name);
    const known = namesakes.find((job) => job.id === id);
    if (known) return known;
    const [plan, push] = this.#plans.get(data.name);
    const name = namesakes.length === 0 ? plan.name : `${plan.name}#${namesakes.length + 1}`;
    const {
      uniqueKey,
      onDuplicate = 'drop',
      track,
      delaySeconds,
      removeOnComplete,
      removeOnFail,
    } = plan.options;
    // A schedule takes its key at some later time.
    const own = push.type === 'schedule' && uniqueKey ? { ...push, endedAt: Infinity } : push;
    const job = new Job(plan, id, own, this.withId(data.parent)[0], name);
    const { jobs } = push.event;
    if (push.type === 'chain' || plan.follows)
      [job.previous] = this.named(jobs[jobs.indexOf(plan) - 1]?.name);
    const features = [push.type, plan.class ?? 'plain', job.key?.split(' ')[0], uniqueKey && onDuplicate];
    this.tag([...features, track && 'track', delaySeconds && 'delay', job.parent && 'child'], job);
    this.tag([plan.follows && 'chain-member', (removeOnComplete ?? removeOnFail) && 'auto-remove'], job);
    this.jobs.push(job);
    return job;
  }

  named(name: string) {
    return this.jobs.filter((job) => job.plan.name === name);
  }

  withId(id?: string) {
    return this.jobs.filter((job) => job.id === id);
  }

  /** It includes the pushes that never reached a server. */
  keyedPushes() {
    return this.actions.flatMap((push) =>
      (push.event.jobs ?? []).flatMap((plan, index) => {
        const { onDuplicate, debounce, deduplication } = plan.options;
        const replaces = onDuplicate === 'replace' || debounce || deduplication?.replace;
        return keyOf(plan) ? { ...plan, key: keyOf(plan), replaces, push, index } : [];
      }),
    );
  }

  pushesOf(key?: string) {
    return key ? this.keyedPushes().filter((each) => each.key === key) : [];
  }

  /** The actions of some types that may have changed a job between two times. */
  actionsOn(job: Job, types: RegExp, from = job.push.at, to = Infinity) {
    const fits = (type: string) =>
      type === 'erase' ? LIKE_ERASE.some((each) => types.test(each)) : types.test(type);
    return this.actions.filter(
      (action) =>
        action.at <= to && action.endedAt >= from && fits(action.type) && this.#mayChange(action, job),
    );
  }

  /** Whether an action is one of `actionsOn()` a job. */
  concerns(action: Action, job: Job) {
    return action.endedAt >= job.push.at && this.#mayChange(action, job);
  }

  #mayChange({ type, job: target, endedAt, reply, event }: Action, job: Job) {
    if ([false, 'missing', 'duplicate'].includes(reply)) return false;
    if (type === 'erase') return this.isErasable(job.plan);
    if (type.endsWith('Group')) return event.options.group === job.plan.options.group;
    const isOfBullMq =
      ['remove', 'removeAll', 'retryJobs'].includes(type) || event.options?.method !== undefined;
    if (isOfBullMq !== job.isBullMq) return false;
    const isRetryable =
      (job.hasEverFailed && job.failedAt <= endedAt) ||
      (type.startsWith('retry') &&
        this.jobs.some(
          (each) => each.ancestry.includes(job) && (each.failedAt < endedAt || each.tags.has('undo-failed')),
        ));
    if (/^(retry\w*|forget|flush)$/.test(type) && !isRetryable) return false;
    // The retry of a child retries an ancestor that was undone.
    if (type === 'retry' && target.ancestry.includes(job)) return true;
    // The removal of a parent removes its children.
    if (type === 'remove' && target.push === job.push && target.plan.options.after?.includes(job.name))
      return true;
    if (type === 'remove' && job.plan.options.jobId) return target.key === job.key;
    return target === undefined || (type.endsWith('batch') ? target.push === job.push : target.id === job.id);
  }

  had(job: Job, types: RegExp, from?: number, to?: number) {
    return this.actionsOn(job, types, from, to).length > 0;
  }

  /** Whether retention may have deleted it from the failed jobs. */
  mayBeEvicted(job: Job) {
    const hasRival = job.tags.has('copy') || this.jobs.some((other) => other !== job && other.hasEverFailed);
    return job.plan.options.removeOnFail || (this.settings.failedJobs && hasRival);
  }

  /** Whether the history may have dropped a job by a time. */
  mayBeDropped(job: Job, time: number) {
    const { maxCount, maxAgeSeconds = 86_400 } = this.settings.history ?? {};
    const endedAt = job.statuses.find(({ state }) => !/waiting|running/.test(state))?.at ?? Infinity;
    if (endedAt > time) return false;
    return (
      maxCount || endedAt + maxAgeSeconds * 1_000 <= time || this.had(job, /^wipeHistory/, endedAt, time)
    );
  }

  /** Whether faults held up a process for long enough to cost it a lease, or for `ms`. */
  wasHeldUp(process: Process, from: number, to: number, ms = this.leaseMs / 2) {
    const faults = this.faults.filter(
      (each) => each.process === process && each.at <= to && each.at + each.ms >= from,
    );
    return faults.reduce((sum, fault) => sum + fault.ms, 0) >= ms;
  }

  /** Whether a fault hit a process that had to do with a job. A short delay does not count. */
  isDisturbed(job: Job) {
    return this.faults.some(
      ({ type, process, at, ms }) =>
        job.processes.get(process) <= at + ms &&
        at <= job.touchedAt + this.leaseMs &&
        (!/slow|freeze/.test(type) || this.wasHeldUp(process, job.push.at, at, 1_000)),
    );
  }

  /** Exception: a second message of a job is recognized only while the job's status is kept. */
  mayBeUnrecognized(job: Job) {
    if (this.lostRetryToDeletion(job)) return true;
    // A schedule repeats the push of a killed worker, and one that meets its key never reaches the queue.
    const isRepeated = ['schedule', 'key', 'kill'].every((tag) => job.tags.has(tag));
    // A job that has succeeded is listed as failed if the backend rejects the next job of its chain. A retry sends it again.
    const isRetriedForNext = () =>
      this.had(job, /^retry/) && this.jobs.some((next) => next.previous === job && next.tags.has('reject'));
    return (
      (job.tags.has('copy') || job.tags.has('late-request') || isRepeated || isRetriedForNext()) &&
      (this.settings.history || job.tags.has('auto-remove') || this.had(job, /^remove/))
    );
  }

  /** Exception: a retry that loses to a deletion still admits a duplicate, such as the old message of a crashed worker. */
  lostRetryToDeletion(job: Job) {
    if (!job.mayHaveSteps || !(job.tags.has('kill') || job.tags.has('copy'))) return false;
    return this.actions.some(
      ({ type, job: target, reply, at, endedAt }) =>
        type === 'retry' && target === job && reply === 'missing' && this.had(job, /^forget$/, at, endedAt),
    );
  }

  /** Whether a run may have been abandoned by a time: after a timeout, a forced stop or a lost lease. */
  isAbandoned(run: Run, time: number) {
    const timeoutMs = (this.settings.timeoutSeconds ?? Infinity) * 1_000;
    const isStopped = this.faults.some(
      ({ type, process, at }) => type === 'stop' && process === run.process && at + SHUTDOWN_MS <= time,
    );
    return (
      run.process.killedAt <= time ||
      isStopped ||
      (!run.job.isBullMq && run.deliveredAt + timeoutMs <= time) ||
      this.wasHeldUp(run.process, run.deliveredAt, time)
    );
  }
}

export const SHUTDOWN_MS = 3_000;
export const GRACE_MS = 10_000;
/** In a calm run, this is enough for a few requests and for one of the polls that come every 250 ms. */
export const MOMENT_MS = 600;
