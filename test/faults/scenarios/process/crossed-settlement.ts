import type { QueuedJob } from '../../../../lib/contract/index.js';
import { waitFor } from '../../../support/eventually.js';
import { ManualJob } from '../../app/manual.job.js';
import { type Scenario, NEEDS_NOTHING } from '../../scenario.js';
import type { SettledOperation } from '../../history/entries.js';
import type { FaultRun } from '../../run/fault-run.js';
import { ManualConsumer } from './manual-consumer.js';

const BATCH = 4;
const OPERATIONS: readonly SettledOperation[] = ['ack', 'release', 'defer', 'fail'];

/**
 * Some deliveries are settled twice, and some by a consumer that lost the lease. Late settlements must change nothing.
 */
export const crossedSettlement: Scenario = {
  name: 'crossed-settlement',
  title: 'double and crossed settlement',
  needs: NEEDS_NOTHING,
  expectedHits: [
    { fault: 'settled-again', while: 'anything', times: 5 },
    { fault: 'settled-crossed', while: 'anything', times: 5 },
  ],
  reason: ({ rules }) => (rules.fenced ? null : 'it cannot detect a late settlement'),
  inProcess: true,
  async inject(run) {
    const [one, two] = [await run.target.open(), await run.target.open()];
    try {
      for (let job = 0; job < run.jobs; job += 1) {
        run.writer.write({ kind: 'push-try', job });
        run.writer.write({ kind: 'push-ok', job, id: await one.queue.push(new ManualJob(job)) });
      }
      const pair = new Pair(
        run,
        new ManualConsumer(run, 'worker-1', one),
        new ManualConsumer(run, 'worker-2', two),
      );
      while (await pair.takeTurn()) pair.swap();
    } finally {
      await one.close();
      await two.close();
    }
  },
};

/** Two consumers of one queue. One does the work and the other interferes. */
class Pair {
  constructor(
    private readonly run: FaultRun,
    private worker: ManualConsumer,
    private rival: ManualConsumer,
  ) {}

  swap(): void {
    [this.worker, this.rival] = [this.rival, this.worker];
  }

  /** Returns false when the queue is empty. */
  async takeTurn(): Promise<boolean> {
    const jobs = await this.worker.reserve(BATCH);
    for (const job of jobs) {
      const share = this.run.random.next();
      if (share < 0.2) await this.#settleTwice(job);
      else if (share < 0.4) await this.#cross(job);
      else await this.#settle(job, this.#operation(job));
    }
    return jobs.length > 0;
  }

  /** A job is acked after a few deliveries. */
  #operation({ attempts, deferrals }: QueuedJob): SettledOperation {
    return attempts + deferrals > 3 ? 'ack' : this.run.random.pick(OPERATIONS);
  }

  async #settle(job: QueuedJob, operation: SettledOperation, consumer = this.worker): Promise<void> {
    consumer.finish(job, operation);
    await consumer.settle(job, operation);
  }

  async #settleTwice(job: QueuedJob): Promise<void> {
    await this.#settle(job, this.#operation(job));
    this.run.fault('settled-again', this.worker.name, { id: job.id, attempt: job.attempts });
    await this.worker.settle(job, this.run.random.pick(OPERATIONS));
  }

  /** The rival receives the job after the lease expires. Then both settle, the original consumer first. */
  async #cross(job: QueuedJob): Promise<void> {
    this.run.fault('lease-ended', this.worker.name, { id: job.id, attempt: job.attempts });
    if (!(await this.worker.shortenLease(job))) return this.#settle(job, this.#operation(job));
    const taken = await waitFor('the rival to get the job', () => this.#reclaimed(job));
    this.run.fault('settled-crossed', this.worker.name, { id: job.id, attempt: job.attempts });
    await this.#settle(job, this.run.random.pick(OPERATIONS));
    await this.#settle(taken, this.#operation(taken), this.rival);
  }

  async #reclaimed({ id }: QueuedJob): Promise<QueuedJob | undefined> {
    const jobs = await this.rival.reserve(1);
    for (const job of jobs) if (job.id !== id) await this.#settle(job, 'ack', this.rival);
    return jobs.find((job) => job.id === id);
  }
}
