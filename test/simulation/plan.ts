// A plan has the settings, the work, the actions and the faults of one run. It is JSON, and stays valid
// without any optional field or list entry, which is how it is shrunk.

export const words = (text: string) => text.split(' ');

/** All that a random mix can have. The report counts each when it really occurs. */
export const VOCABULARY = {
  profiles: words('one-server separate-store broker'),
  jobs: words('plain steps chunk gains-steps'),
  options: words('track delay expiry drop join replace debounce result'),
  steps: words('undo sleep wait child parallel caught added-step checkpoint'),
  groups: words('pushMany chain batch chain-member open-batch flow schedule'),
  bullmq: words('add jobId deduplication auto-remove remove removeAll retryJobs'),
  actions: words(
    'cancel signal reschedule retry retryAll retryUndos forget forgetSteps flush clear pause count find deploy',
  ),
  variants: words('cancel-batch retry-batch other-connection short-history few-failed timeout deadline'),
  faults: words('kill freeze stop slow refuse lose-reply lose-request late-request reject duplicate'),
  misbehaviour: words('throw fail defer hang crash bad-value'),
  places: words('bad-handler bad-step bad-undo bad-middleware'),
};

/** What a random mix does not choose: the scenes, the course of lazy jobs, another application and encryption. */
export const SCENE_VOCABULARY = {
  scenes: words(
    'signals sagas families stalls keys duels bursts batches statuses schedules limits orderedGroups crashes secrets lateKeys blockedLoops lazyJobs erasure budgets outputs sweep',
  ),
  controls: words('throttle pauseGroup clearGroup setLimits suspend failure-hook'),
  batches: words('collector'),
  lazy: words(
    'lazy outcome outcome-removed stale-outcome late-record marked-waiting marked-reserved status history wipeHistory',
  ),
  budgets: words('spend rejected-spend refund surcharge'),
  output: words('write unawaited-write output resumed-output'),
  applications: words('postponed'),
  encryption: words('encrypted missing-key unmarked-worker from-chunk from-flow from-child from-result'),
};

/** Each schedule ends after this many jobs. */
export const SCHEDULE_RUNS = 3;

/** The version of a worker that belongs to another application. */
export const STRANGER = 'stranger';

/** In a run with an erasure, each job belongs to one of these. */
export const TENANTS = { erased: 'ErasedTenant', kept: 'KeptTenant' };

export interface Plan {
  seed: number;
  settings: Record<string, any>;
  events: PlannedEvent[];
  /** The faults of a case of the sweep, by the numbers of their requests. */
  hits?: Record<number, Fault>;
}

/** What a piece of the application's code does: how long it takes, and how its first calls end. Later calls succeed. */
export interface Code {
  ms?: number;
  does?: string[];
  /** Every call kills its process after this long. */
  killsAfterMs?: number;
  /** It first waits for this estimate, and corrects it after its work. */
  spends?: { amount: number; actual?: number };
  /** It writes pieces of output before its work. `padding` adds that many characters to each. */
  writes?: { count: number; gapMs?: number; padding?: number; isUnawaited?: true };
}

export interface StepPlan extends Code {
  name: string;
  type: 'run' | 'sleep' | 'wait' | 'child';
  undo?: Code;
  seconds?: number;
  child?: JobPlan;
  retries?: { maxAttempts?: number; backoff?: unknown };
  /** The names that end a wait. Defaults to `go`. */
  signals?: string[];
  /** A sleep gets its end as a date. */
  isDate?: true;
  /** The first handler that reaches it blocks its process for this long before it. */
  stallMs?: number;
  /** It starts together with the next step. */
  parallel?: true;
  caught?: true;
  checkpoint?: true;
  sensitive?: true;
  /** Only the new version of the application has it. */
  added?: true | 'declared';
}

export interface JobPlan extends Code {
  name: string;
  /** Defaults to `plain`. */
  class?: string;
  options: Record<string, any>;
  steps?: StepPlan[];
  middleware?: Code;
  hasProgress?: true;
  /** How long its `@OnJobFailed()` method takes. */
  hookMs?: number;
  /** Its producer waits for its result. */
  awaited?: true;
  /** In a batch, it forms a chain with the job before it. */
  follows?: true;
}

/** It hits the next call after `skip` others. With a `rate`, it hits that share of all calls for `forMs` instead. */
export interface Fault {
  type: string;
  ms?: number;
  skip?: number;
  /** Whether it comes before the request leaves. Defaults to chance. */
  isEarly?: boolean;
  onlyWrites?: true;
  /** Polls are neither reads nor writes. */
  onlyReads?: true;
  onlyReserves?: true;
  rate?: number;
  forMs?: number;
  server?: 'queue' | 'store';
  /** It hits only calls about a job whose description matches, as in `worker store() of job1`. */
  calls?: string;
}

export interface PlannedEvent {
  type: string;
  /** Without it, `afterMs` counts from the start of the run. `holdMs` delays the call that marks the moment. */
  when?: { job: string; moment: string; skip?: number; holdMs?: number };
  afterMs?: number;
  by?: string;
  target?: string;
  jobs?: JobPlan[];
  options?: Record<string, any>;
  /** They hit the process that acts, or else that of the moment, or else a worker, one after another. */
  faults?: Fault[];
  /** It starts when this one has returned or thrown. */
  next?: PlannedEvent;
}

export const isTracked = ({ class: name, options }: JobPlan) =>
  Boolean(name === 'steps' || options.track || options.debounce || options.onDuplicate === 'replace');
