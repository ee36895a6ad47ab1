import { Injectable } from '@nestjs/common';
import {
  JobDeferred,
  JobFailedPermanently,
  JobMalformed,
  JobReleased,
  JobSettlementLost,
  JobSettlementUnknown,
  JobSucceeded,
  OnJobEvent,
} from '@kinetis/nestjs-queue';
import type { SettledOperation, SettleEntry } from '../history/entries.js';
import { HistoryWriter } from '../history/history-writer.js';
import { FEATURE_QUEUE } from './feature-plan.js';
import { SentSettlements } from './sent-settlements.js';

/** Records the result of each settlement of a plain job, and the acks and crash limits of the others. */
@Injectable()
export class OutcomesListener {
  constructor(
    private readonly history: HistoryWriter,
    private readonly sent: SentSettlements,
  ) {}

  @OnJobEvent(JobSucceeded)
  acked({ queue, id, attempts: attempt }: JobSucceeded): void {
    this.#settled(queue, { kind: 'settle-ok', id, attempt, operation: 'ack' });
  }

  @OnJobEvent(JobReleased)
  released({ queue, id, attempts: attempt }: JobReleased): void {
    this.#settled(queue, { kind: 'settle-ok', id, attempt, operation: 'release' });
  }

  @OnJobEvent(JobDeferred)
  deferred({ queue, id, attempts: attempt }: JobDeferred): void {
    this.#settled(queue, { kind: 'settle-ok', id, attempt, operation: 'defer' });
  }

  @OnJobEvent(JobFailedPermanently)
  failed({ queue, id, attempts: attempt, cause }: JobFailedPermanently): void {
    this.#settled(queue, { kind: 'settle-ok', id, attempt, operation: 'fail', cause });
  }

  @OnJobEvent(JobSettlementLost)
  lost({ queue, id, attempts: attempt, operation }: JobSettlementLost): void {
    this.#settled(queue, { kind: 'settle-stale', id, attempt, operation: operation as SettledOperation });
  }

  @OnJobEvent(JobSettlementUnknown)
  unknown({ queue, id, attempts: attempt, operation }: JobSettlementUnknown): void {
    this.#settled(queue, { kind: 'settle-unknown', id, attempt, operation: operation as SettledOperation });
  }

  @OnJobEvent(JobMalformed)
  malformed(): void {
    this.history.write({ kind: 'malformed' });
  }

  #settled(queue: string, line: Omit<SettleEntry, 'atUs' | 'process'>): void {
    const { kind, id, operation, cause } = line;
    if (queue !== FEATURE_QUEUE) this.history.write({ ...line, sentUs: this.sent.takeSentUs(id, operation) });
    else if (kind === 'settle-ok' && operation === 'ack') this.history.write({ kind: 'run-acked', id });
    else if (cause === 'crash-limit') this.history.write({ kind: 'run-crash-limit', id });
  }
}
