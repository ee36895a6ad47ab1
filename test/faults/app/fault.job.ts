import { setTimeout as sleep } from 'node:timers/promises';
import { DeferJobException, Handle, isIsolatedProcess, Job, JobDelivery } from '@kinetis/nestjs-queue';
import { HistoryWriter } from '../history/history-writer.js';
import { FaultActs } from './fault-acts.js';
import { payloadOf } from './job-plan.js';

/** Long enough for a late settlement to arrive while the job runs. */
const SHORT_MS = 300;

/** Records its start and its side effect. Its kind decides what it does in between. */
@Job({ queue: 'faults', maxAttempts: 5, backoff: 0.1 })
export class FaultJob {
  constructor(
    readonly job: number,
    readonly kind: string,
    readonly durationMs: number,
    readonly payload: string,
  ) {}

  @Handle()
  async handle(history: HistoryWriter, acts: FaultActs, delivery: JobDelivery): Promise<void> {
    const line = { job: this.job, id: delivery.id, attempt: delivery.attempts };
    history.write({ kind: 'start', ...line, ...(isIsolatedProcess() && { child: process.pid }) });
    if (this.payload !== payloadOf(this.job, this.payload.length)) {
      history.write({
        kind: 'defect',
        text: `the payload of job ${this.job} is not the one that was pushed`,
      });
    }
    if (this.kind === 'exits') acts.exit(this.job);
    if (this.kind === 'blocks') acts.block(this.job);
    if (this.kind === 'hangs-once') acts.hang(this.job);
    if (this.kind.startsWith('child-')) acts.ruinChild(this.kind);
    await sleep(this.kind === 'slow-once' && delivery.attempts > 1 ? SHORT_MS : this.durationMs);
    const isFirst = delivery.attempts === 1 && delivery.deferrals === 0;
    if (this.kind === 'throws' || (this.kind === 'throws-once' && isFirst)) {
      history.write({ kind: 'threw', ...line });
      throw new Error('as planned');
    }
    if (this.kind === 'defers-once' && isFirst) {
      history.write({ kind: 'threw', ...line });
      throw new DeferJobException(0, 'as planned');
    }
    history.write({ kind: 'end', ...line });
    if (this.kind === 'dies-after-effect') acts.die(this.job);
  }
}
