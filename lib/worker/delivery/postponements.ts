// Old and new code run together during a deploy, so a job that one worker cannot rebuild waits for another (ADR 0013).
import {
  keepsFailedJobsLong,
  limitsOf,
  marksOf,
  nowOn,
  type QueueBackend,
  type QueuedJob,
} from '../../contract/index.js';
import { type QueueConnection, Spacing, type Verdict } from '../../queue/index.js';
import type { Skimming } from '../fetch/skimming.js';
import { PostponementPace } from './postponement-pace.js';

/** The longest delay without a backlog. It is also the unit of `postponedRounds`, which stored jobs have, so it cannot change. */
const ROUND_SECONDS = 30;
/** A worker that has the class finds the job only while it is due, so the delay stays small compared with the wait so far. */
const SHARE_OF_WAIT = 0.05;
/** How long a job waits at most while a live worker has its class. */
const LONGEST_GRACE_SECONDS = 24 * 3_600;

/** The share of jobs that wait one more unit of the backend's delays. */
const SKIPS_A_TURN = 1 / 4;

const POSTPONED_JOBS = { shareOfTime: 1 / 6, longestMs: ROUND_SECONDS * 1_000 };
/** A job that defers itself has asked for its delay, so only a backlog lengthens that. */
const DEFERRED_JOBS = { shareOfTime: 1 / 3, longestMs: 0 };
/** A short burst of deferrals holds up nothing. */
const IGNORED_DEFERRAL_SPACING_MS = 2_000;

const MAX_REMEMBERED = 20_000;
const REMEMBERED_MS = 600_000;
/** The transitions of about 40 deliveries. */
const MANY_TRANSITIONS = 80;

const LOG_INTERVAL_MS = 60_000;
const MAX_LOGGED_NAMES = 20;

type Postponement = Extract<Verdict, { action: 'postpone' }>;

interface Options {
  readonly schemaGraceSeconds: number;
  readonly concurrency: number;
}

/** What a worker remembers of its last delivery of a job that it could not rebuild. */
interface Seen {
  readonly at: number;
  readonly serial: number;
  /** The rounds with which it left the job. */
  readonly rounds: number;
  /** The sum of the attempts and deferrals with which it left the job. */
  readonly runs: number;
  readonly waitedSeconds: number;
  readonly delaySeconds: number;
}

/** Returns the delay, in seconds, of a job that has waited so long for a worker that can rebuild it. */
export function postponementSeconds(waitedSeconds: number): number {
  return Math.min(Math.max(1, waitedSeconds * SHARE_OF_WAIT), ROUND_SECONDS);
}

/**
 * Decides for one worker how long the jobs that it cannot rebuild are postponed, and when their grace ends. It also spaces
 * out jobs that keep deferring themselves.
 *
 * A job's header holds its wait in whole rounds, and the worker remembers the rest. So forgetting a job only makes its grace
 * longer, and never shorter.
 */
export class Postponements {
  readonly pace: PostponementPace;
  readonly #backend: QueueBackend;
  readonly #options: Options;
  readonly #deferrals: Spacing;
  readonly #skimming: Skimming;
  readonly #slotsOf: (queue: string) => number;
  /** By job id, least recently seen first. */
  readonly #seen = new Map<string, Seen>();
  readonly #loggedNames = new Set<string>();
  #logsAgainAt = 0;

  constructor(
    { backend, receiver: { backlogs }, settings }: QueueConnection,
    options: Options,
    slots: { concurrencyOf(queue: string): number },
    skimming: Skimming,
  ) {
    this.pace = new PostponementPace(options, new Spacing(backlogs, POSTPONED_JOBS));
    this.#deferrals = new Spacing(backlogs, DEFERRED_JOBS);
    this.#slotsOf = (queue) =>
      Math.max(
        1,
        Math.min(slots.concurrencyOf(queue), limitsOf(settings.limits, queue)?.concurrency ?? Infinity),
      );
    this.#skimming = skimming;
    this.#backend = backend;
    this.#options = options;
  }

  /** Resolves with the verdict when it is time to send it. */
  whenDue(job: QueuedJob, verdict: Verdict): Verdict | Promise<Verdict> {
    const { freeDeferral, delayGranularitySeconds } = this.#backend.capabilities;
    if (!freeDeferral || !this.#wasPostponed(job)) return verdict;
    return this.pace.holdJob(delayGranularitySeconds * 1_000)?.then(() => verdict) ?? verdict;
  }

  /** Call when the worker could rebuild a job. */
  rebuilt(): void {
    this.pace.rebuilt();
    this.#deferrals.countStart();
    this.#skimming.countStart();
  }

  /** Call when the server has answered a settlement. */
  settled(job: QueuedJob, { action }: Verdict, reservedAt: number): void {
    if (action === 'defer' && job.deferrals > 0)
      this.#deferrals.add(job.queue, reservedAt, this.#slotsOf(job.queue));
    if (action !== 'postpone') return;
    this.pace.settled(job.queue, reservedAt, this.#wasPostponed(job));
    this.#skimming.countPutBack(job.queue, 1);
  }

  /** The shortest delay of a job that defers itself now. A deferred job returns ahead of every priority. */
  shortestDeferralSeconds({ deferrals }: QueuedJob): number {
    const ms = deferrals === 0 ? 0 : Math.ceil(this.#deferrals.delayMs) - IGNORED_DEFERRAL_SPACING_MS;
    return Math.min(Math.max(ms, 0) / 1_000, this.#backend.capabilities.maxReleaseDelaySeconds);
  }

  /** Returns null after the job's grace. */
  withinGrace(job: QueuedJob, error: unknown): Verdict | null {
    return this.#postpone(job, error, this.#options.schemaGraceSeconds);
  }

  /** For a job whose grace has ended, but whose class another worker has. Returns null after a day. */
  beyondGrace(job: QueuedJob, error: unknown): Verdict | null {
    return this.#postpone(job, error, LONGEST_GRACE_SECONDS);
  }

  /**
   * For a job whose key this worker lacks. Returns null after its grace, but only where its failure would be kept for an
   * operator's retry. Anywhere else a failure could delete the job, so it keeps waiting.
   */
  untilKeyOrGrace(job: QueuedJob, error: unknown): Verdict | null {
    // A copy has no rounds, so its grace counts from when the job became ready.
    const readyMs = nowOn(this.#backend) - (job.body.readyAt ?? job.pushedAt.getTime());
    const isCopied =
      !this.#backend.capabilities.freeDeferral && readyMs < this.#options.schemaGraceSeconds * 1_000;
    const mayFail = !isCopied && keepsFailedJobsLong(this.#backend, job.queue);
    return mayFail ? this.withinGrace(job, error) : this.untilKey(job, error);
  }

  /** For a job that waits for its key however long that takes. It spends no attempt on any backend. */
  untilKey(job: QueuedJob, error: unknown): Verdict {
    const verdict = this.#postpone(job, error, Infinity) as Postponement;
    const { freeDeferral, maxPushDelaySeconds } = this.#backend.capabilities;
    if (freeDeferral) return verdict;
    const delaySeconds = Math.min(verdict.delaySeconds, Math.max(maxPushDelaySeconds, ROUND_SECONDS));
    return { ...verdict, delaySeconds, needsCopy: true };
  }

  /** Call when a job has failed permanently, so that an operator's retry gets a new grace. */
  forget({ id }: QueuedJob): void {
    this.#seen.delete(id);
  }

  #postpone(job: QueuedJob, error: unknown, graceSeconds: number): Postponement | null {
    const { capabilities } = this.#backend;
    const now = nowOn(this.#backend);
    const { serial, attempts, deferrals } = job.header;
    const runs = attempts + deferrals;
    // A backend that counts every delivery as an attempt does not store the rounds.
    const rounds = capabilities.freeDeferral ? marksOf(job.header).postponedRounds : attempts;
    const seen = this.#recall(job, { rounds, runs }, now);
    // A single round may only be the mark of a postponed job.
    const storedSeconds = rounds > 1 || !capabilities.freeDeferral ? rounds * ROUND_SECONDS : 0;
    const waitedSeconds = Math.max(storedSeconds, seen === null ? 0 : waitedSince(seen, serial, now));
    if (waitedSeconds >= graceSeconds) {
      this.#remember(job, { at: now, serial, rounds, runs: runs + 1, waitedSeconds, delaySeconds: 0 });
      return null;
    }

    const isWholeRound = !capabilities.freeDeferral || (seen === null && this.#cannotFollow(job));
    const wantedSeconds = isWholeRound ? ROUND_SECONDS : this.#delaySeconds(waitedSeconds);
    const spacedSeconds = Math.max(wantedSeconds, Math.ceil(this.pace.spacingMs) / 1_000);
    const delaySeconds = Math.min(spacedSeconds, capabilities.maxReleaseDelaySeconds);
    // The first round is stored at once, so that lists show the job as postponed.
    const waitedRounds = isWholeRound ? rounds + 1 : Math.floor(waitedSeconds / ROUND_SECONDS);
    // An endless wait stores no more. It would use up the grace that a worker with the key gives a job of an unknown class.
    const nextRounds = Math.max(rounds, 1, graceSeconds === Infinity ? 0 : waitedRounds);
    this.#remember(job, { at: now, serial, rounds: nextRounds, runs, waitedSeconds, delaySeconds });
    return {
      action: 'postpone',
      error,
      delaySeconds,
      postponedRounds: nextRounds,
      refundsStart: true,
      isRoutine: !this.#mayLog(job.class, now),
    };
  }

  /** Whether a worker had postponed the job before this delivery. Without `freeDeferral`, any job may be the copy of such a one. */
  #wasPostponed({ id, header }: QueuedJob): boolean {
    if (!this.#backend.capabilities.freeDeferral) return true;
    return marksOf(header).postponedRounds > 0 || (this.#seen.get(id)?.waitedSeconds ?? 0) > 0;
  }

  #recall(
    { id, header }: QueuedJob,
    { rounds, runs }: Pick<Seen, 'rounds' | 'runs'>,
    now: number,
  ): Seen | null {
    for (const [each, { at }] of this.#seen) {
      if (now - at < REMEMBERED_MS) break;
      this.#seen.delete(each);
    }
    const seen = this.#seen.get(id);
    this.#seen.delete(id);
    // A worker with the class has run the job in between, so its wait starts again.
    if (seen === undefined || runs > seen.runs) return null;
    // An operator's retry resets the rounds, and the next message of a job with steps starts a new serial.
    return header.serial >= seen.serial && rounds >= seen.rounds ? seen : null;
  }

  #remember({ id }: QueuedJob, seen: Seen): void {
    if (this.#backend.capabilities.freeDeferral && this.#seen.size < MAX_REMEMBERED) this.#seen.set(id, seen);
  }

  /** If the memory is full, or workers keep restarting, each delivery looks like the first. Only whole rounds end the grace then. */
  #cannotFollow({ header: { serial, attempts, deferrals } }: QueuedJob): boolean {
    return this.#seen.size >= MAX_REMEMBERED || serial > 2 * (attempts + deferrals) + MANY_TRANSITIONS;
  }

  #delaySeconds(waitedSeconds: number): number {
    // The jitter spreads a backlog, so that a worker with the class finds a due job whenever it has a free slot.
    const jitteredMs = postponementSeconds(waitedSeconds) * 1_000 * (1 - Math.random() / 2);
    // A broker deals jobs out in turn. If they always returned in the same order, each could meet the wrong worker every time.
    const skippedMs =
      Math.random() < SKIPS_A_TURN ? this.#backend.capabilities.delayGranularitySeconds * 1_000 : 0;
    return Math.min(Math.ceil(jitteredMs + skippedMs) / 1_000, ROUND_SECONDS);
  }

  #mayLog(name: string, now: number): boolean {
    if (now >= this.#logsAgainAt) {
      this.#loggedNames.clear();
      this.#logsAgainAt = now + LOG_INTERVAL_MS;
    }
    if (this.#loggedNames.has(name) || this.#loggedNames.size >= MAX_LOGGED_NAMES) return false;
    this.#loggedNames.add(name);
    return true;
  }
}

/** A job that lay in a paused or crowded queue had no chance to meet another worker, so a transition counts a round at most. */
function waitedSince(seen: Seen, serial: number, now: number): number {
  const passedSeconds = Math.max((now - seen.at) / 1_000, seen.delaySeconds);
  return seen.waitedSeconds + Math.min(passedSeconds, (serial - seen.serial) * ROUND_SECONDS);
}
