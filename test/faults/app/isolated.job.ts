import { Handle, Job, JobDelivery } from '@kinetis/nestjs-queue';
import { HistoryWriter } from '../history/history-writer.js';
import { FaultActs } from './fault-acts.js';
import { FaultJob } from './fault.job.js';

/** A `FaultJob` that runs in a child. The child writes to the history of its worker. */
@Job({ queue: 'faults', maxAttempts: 5, backoff: 0.1, timeoutSeconds: 4, isolated: { maxMemoryMb: 400 } })
export class IsolatedJob {
  constructor(
    readonly job: number,
    readonly kind: string,
    readonly durationMs: number,
    readonly payload: string,
  ) {}

  @Handle()
  handle(history: HistoryWriter, acts: FaultActs, delivery: JobDelivery): Promise<void> {
    return new FaultJob(this.job, this.kind, this.durationMs, this.payload).handle(history, acts, delivery);
  }
}
