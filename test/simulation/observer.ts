// Reads the statuses, the failed jobs and the batches through the public API, right after each write. It sees every state,
// even one that retention removes a moment later.
import { OWING } from '../../lib/features/steps/stopped-record.js';
import type { BatchStatus, QueueClient } from '../../lib/index.js';
import { isOpen } from './checks/jobs.js';
import { isUnknownTooSoon } from './checks/lazy-jobs.js';
import { clock } from './clock.js';
import { type Action, broken, type Job, type Ledger } from './ledger.js';
import { isTracked } from './plan.js';

const TAGS = {
  JobExpiredException: 'expiry',
  StepsDeadlineException: 'deadline',
  MaxAttemptsExceededException: 'crash-limit',
};

export class Observer {
  readonly #givenIds = new Set<string>();

  constructor(
    private readonly ledger: Ledger,
    readonly client: QueueClient,
  ) {}

  /** Without a request, it reads what time alone can change. */
  async read(request?: string, isToQueue = false) {
    const isDue = ({ id, state }) => request?.includes(id) ?? isOpen(state ?? 'running');
    const jobs = this.ledger.jobs.filter(isDue);
    const batches = this.ledger.actions
      .filter(({ batch }) => batch && isDue(batch))
      .map(async (action) => {
        const status = await this.client.queue.batch(action.batch.id).status();
        if (status && status.state !== action.batch.state) {
          (action.batchStates ??= []).push({ at: clock.now, state: status.state, reason: status.reason });
          this.ledger.note(`the ${action.type} of ${action.event.jobs[0].name} is ${status.state}`);
        }
        if (status) this.#compareCounts(action, status);
        if (status && action.type === 'flow') await this.#readFlowIds(action);
        if (status)
          action.batch = { ...status, hasFailed: action.batch.hasFailed || status.state === 'failed' };
      });
    await Promise.all([
      ...jobs.map((job) => this.#readStatus(job)),
      ...jobs.map((job) => this.#readChildIds(job)),
      isToQueue && this.ledger.keepsFailedJobs && this.#readFailedJobs(),
      (request === undefined || request.includes(OWING)) && this.#readDebts(),
      ...batches,
    ]);
  }

  /** A success is final and no member leaves, so a smaller count means that an older one has overwritten it. */
  #compareCounts({ type, event, batch: before }: Action, status: BatchStatus) {
    for (const count of ['succeeded', 'total'].filter((name) => status[name] < before[name]))
      this.ledger.report(
        broken`count-went-back: The ${type} of ${event.jobs[0].name} had ${count} ${before[count]}, and then ${status[count]}.`,
      );
  }

  /** The number of jobs in the queues. */
  async backlog() {
    const counts = await Promise.all(this.#queues.map((queue) => this.client.queue.counts(queue)));
    return counts.reduce((sum, { ready, delayed, reserved }) => sum + ready + delayed + reserved, 0);
  }

  get #queues() {
    return [...this.ledger.queues, 'bull'];
  }

  async #readStatus(job: Job) {
    const { ledger } = this;
    const askedAt = clock.now;
    const status = await this.client.queue.job(job.id).status();
    // A job with a key can have a status only until it ends, and then counts as one without a status.
    if (status === null && job.plan.options.uniqueKey && !isTracked(job.plan) && isOpen(job.state))
      job.statuses.length = 0;
    // BullMQ's `remove()` can delete a waiting job and its status in one commit, without cancelling it first.
    // Nor does `erase()` cancel the status of a job that is held in a flow.
    // A push that meets the key of another job also deletes its own status, and may create it again.
    const isPushed = Math.min(job.storedAt, job.push.endedAt) < Infinity;
    if (
      status === null &&
      job.hasStatus &&
      job.state === 'waiting' &&
      isPushed &&
      ledger.had(job, /^(remove|erase)$/)
    )
      job.statuses.push({ at: clock.now, state: 'cancelled' });
    if (status === null && isUnknownTooSoon(ledger, job, askedAt, clock.now))
      ledger.report(broken`unknown-id: ${job} has no status, although it is within its retention.`);
    if (status === null || status.state === job.stateAt(Infinity)) return;
    const { state, result, error } = status;
    job.lastStatus = status;
    if (job.statuses.push({ at: clock.now, state, result, error }) === 1 && state === 'waiting') return;
    ledger.note(`${job} is ${state}`);
    ledger.tag([state, ledger.settings.history && 'short-history'], job);
    if (state === 'failed') this.#onFailure(job);
    if (state !== 'running') ledger.onMoment(job, state === 'waiting' ? state : 'outcome');
  }

  async #readChildIds({ id, plan }: Job) {
    if (!plan.steps?.some(({ child }) => child)) return;
    const timeline = await this.client.queue.job(id).steps();
    for (const { childId, state } of timeline?.steps ?? [])
      if (childId && state === 'waiting') await this.#expectKnown(childId, `A child of ${plan.name}`);
  }

  /** The jobs with dependencies are always tracked, and their ids come last. */
  async #readFlowIds({ event: { jobs }, reply }: Action) {
    if (jobs.some((plan) => this.ledger.isErasable(plan))) return;
    const roots = jobs.filter(({ options }) => !jobs.some(({ name }) => options.after?.includes(name)));
    for (const id of reply.slice(roots.length))
      if (!this.ledger.withId(id)[0]?.hasStatus) await this.#expectKnown(id, `A job after ${roots[0].name}`);
  }

  /** Only the first sight of an id counts, because its retention may have ended by a later one. */
  async #expectKnown(id: string, title: string) {
    if (this.#givenIds.has(id)) return;
    this.#givenIds.add(id);
    if ((await this.client.queue.job(id).status()) === null)
      this.ledger.report(broken`unknown-id: ${title} has no status, although its id was given out.`);
  }

  async #readDebts() {
    const { jobs } = await this.client.admin.steps.owing();
    for (const job of this.ledger.jobs) {
      const undos = jobs.find(({ id }) => id === job.id)?.undos ?? [];
      if (undos.length > job.owed.length) this.ledger.onMoment(job, 'debt');
      job.owed = undos.map(({ name }) => name);
      job.isUncertain = undos.some(({ error }) => error?.message.includes('by hand'));
    }
  }

  async #readFailedJobs() {
    const { ledger } = this;
    const pages = await Promise.all(
      this.#queues.map((queue) => this.client.admin.failed.list({ queue, limit: 500 })),
    );
    const listed = new Map(
      pages
        .flatMap(({ jobs }) => jobs)
        .map(({ job, failure }) => [ledger.job(job.id, job.args.data), failure]),
    );
    for (const job of ledger.jobs.filter((each) => each.isListedAsFailed !== listed.has(each))) {
      const failure = listed.get(job);
      ledger.note(
        failure
          ? `${job} joins the failed jobs (${failure.cause}, ${failure.error})`
          : `${job} leaves the failed jobs`,
      );
      if (!failure) job.failures.at(-1).endedAt = clock.now;
      else {
        job.failures.push({ ...failure, at: clock.now, endedAt: Infinity });
        ledger.tag([TAGS[failure.error], ledger.settings.failedJobs && 'few-failed'], job);
        this.#onFailure(job);
      }
    }
  }

  #onFailure(job: Job) {
    job.failedAt = Math.min(job.failedAt, clock.now);
    this.ledger.onMoment(job, 'failure');
  }
}
