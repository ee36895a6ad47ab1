import { canPause, hasGroups, limitsOf, type LimitStatus } from '../../contract/index.js';
import type { Runner } from './runner.js';
import type { Session } from './session.js';
import type { StoredStep } from './stored-step.js';

/** How long a retry waits for its job to park before it first asks for the pauses. Those requests may count the backlog. */
const FIRST_CHECK_MS = 1_000;

/**
 * Makes the retries and deferrals of steps obey pauses and rates. Those apply when a worker fetches a job, so a retry parks
 * its job, and runs in the next delivery. Under a rate, each delivery pays for one retry.
 */
export class RetryGate {
  readonly #session: Session;
  /** The steps that were due when the job was fetched. A later attempt of a step is another object. */
  readonly #due: Set<StoredStep>;
  #isStartUsed = false;
  /** Parallel steps share these requests. */
  #hasRate: Promise<boolean> | undefined;
  #isHeld: Promise<boolean> | undefined;

  constructor(session: Session) {
    const { journal, view } = session;
    this.#session = session;
    this.#due = new Set([...journal.steps.values()].filter(({ until = Infinity }) => until <= view.now));
  }

  /** Resolves when a step may make its next attempt. If the job parks first, it never does. */
  async pass(runner: Runner, step: StoredStep): Promise<void> {
    const { until } = step;
    if (until === undefined) return;
    const since = performance.now();
    const waitFor = (isOver: () => boolean) =>
      runner.wait(step, () => (isOver() ? { finishedAt: until } : undefined));
    // The runner resumes the step that has been due for longest first, so parallel steps take turns.
    await waitFor(() => until <= this.#session.view.now);
    if (!this.#canBeHeld() || (await this.#useStart(step))) return;
    // Another step may keep the job from parking for hours.
    for (let waitMs = FIRST_CHECK_MS; ; waitMs = 2 * (performance.now() - since)) {
      await waitFor(() => performance.now() - since >= waitMs);
      this.#isHeld ??= trueOnError(this.#readHold()).finally(() => (this.#isHeld = undefined));
      if (!(await this.#isHeld)) return;
    }
  }

  /** Returns whether the start of this delivery covers the step's retry. */
  async #useStart(step: StoredStep): Promise<boolean> {
    if (!this.#due.has(step)) return false;
    const isFirst = !this.#isStartUsed;
    this.#isStartUsed = true;
    if (isFirst) return true;
    this.#hasRate ??= trueOnError(this.#readLimits().then((status) => this.#isUnderRate(status)));
    return !(await this.#hasRate);
  }

  /** Nothing can hold back the jobs of a broker's queue without limits. */
  #canBeHeld(): boolean {
    const { backend, settings } = this.#connection;
    const { queue, body } = this.#session.delivery.job;
    const hasOverrides = hasGroups(backend) && backend.limitControls !== undefined;
    const isListed = limitsOf(settings.limits, queue) !== undefined;
    return isListed || body.group !== undefined || hasOverrides || canPause(backend);
  }

  /** Returns whether a rate or a pause applies to the job. */
  async #readHold(): Promise<boolean> {
    const { backend } = this.#connection;
    const { queue, body } = this.#session.delivery.job;
    const status = await this.#readLimits();
    if (this.#isUnderRate(status) || status?.heldBy === 'paused') return true;
    if (body.group !== undefined && hasGroups(backend)) {
      const group = await backend.limitControls?.().groupStatus(queue, body.group);
      if (group === undefined || group.heldBy === 'paused') return true;
    }
    return canPause(backend) && (await backend.count(queue)).paused;
  }

  /** On a backend with groups, an override can limit a queue that the configuration does not list. */
  #readLimits(): Promise<LimitStatus | null> {
    const { backend } = this.#connection;
    const { queue } = this.#session.delivery.job;
    return (hasGroups(backend) ? backend : this.#connection).limitStatus(queue, 0);
  }

  #isUnderRate(status: LimitStatus | null): boolean {
    const { rate, perGroup } = status?.limits ?? {};
    const isGrouped = this.#session.delivery.job.body.group !== undefined;
    return rate !== undefined || (isGrouped && perGroup?.rate !== undefined);
  }

  get #connection() {
    return this.#session.parts.steps.tracker.connection;
  }
}

/** A limit that cannot be read counts as reached. The retry then waits for the next delivery. */
function trueOnError(isLimited: Promise<boolean>): Promise<boolean> {
  return isLimited.catch(() => true);
}
