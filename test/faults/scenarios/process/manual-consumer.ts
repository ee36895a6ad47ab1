import { QueuedJob, QueueServerException, StaleJobHandleException } from '../../../../lib/contract/index.js';
import type { SettledOperation } from '../../history/entries.js';
import { HistoryWriter } from '../../history/history-writer.js';
import { type DirectQueue, FAULT_QUEUE } from '../../target.js';
import type { FaultRun } from '../../run/fault-run.js';

/** A consumer that the scenario drives directly. It records the same history as a worker. */
export class ManualConsumer {
  readonly #history: HistoryWriter;

  constructor(
    run: FaultRun,
    readonly name: string,
    private readonly direct: DirectQueue,
  ) {
    this.#history = new HistoryWriter(run.folder, name);
  }

  async reserve(limit: number): Promise<readonly QueuedJob[]> {
    const answers = await this.direct.consumer.reserve([FAULT_QUEUE], limit);
    const jobs = answers.filter((answer) => answer instanceof QueuedJob);
    if (jobs.length < answers.length) this.#history.write({ kind: 'defect', text: 'a job did not decode' });
    for (const job of jobs) this.#history.write({ kind: 'start', ...lineOf(job) });
    return jobs;
  }

  /** Records the handler result that matches the operation, then settles. */
  finish(job: QueuedJob, operation: SettledOperation): void {
    this.#history.write({ kind: operation === 'ack' ? 'end' : 'threw', ...lineOf(job) });
  }

  async settle(job: QueuedJob, operation: SettledOperation): Promise<void> {
    const { id, attempts: attempt } = job;
    const write = (kind: 'settle-ok' | 'settle-stale' | 'settle-unknown'): void =>
      this.#history.write({ kind, id, attempt, operation });
    try {
      await this.#send(job, operation);
      write('settle-ok');
    } catch (error) {
      if (error instanceof StaleJobHandleException) write('settle-stale');
      else if (error instanceof QueueServerException) write('settle-unknown');
      else throw error;
    }
  }

  /** Ends the lease early, so that another consumer can receive the job. Returns false if it had already expired. */
  async shortenLease(job: QueuedJob): Promise<boolean> {
    try {
      await this.direct.consumer.extend(job, { seconds: 0.05 });
      return true;
    } catch (error) {
      if (error instanceof StaleJobHandleException) return false;
      throw error;
    }
  }

  #send(job: QueuedJob, operation: SettledOperation): Promise<void> {
    const { consumer } = this.direct;
    switch (operation) {
      case 'ack':
        return consumer.ack(job);
      case 'release':
        return consumer.release(job);
      case 'defer':
        return consumer.defer(job);
      case 'fail':
        return consumer.fail(job, new Error('as planned'));
    }
  }
}

function lineOf({ id, attempts, args }: QueuedJob): { job: number; id: string; attempt: number } {
  return { job: Number((args as { job: number }).job), id, attempt: attempts };
}
