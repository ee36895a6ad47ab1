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
import { SentSettlements } from './sent-settlements.js';

/** Records the result of each settlement. */
@Injectable()
export class OutcomesListener {
  constructor(
    private readonly history: HistoryWriter,
    private readonly sent: SentSettlements,
  ) {}

  @OnJobEvent(JobSucceeded)
  acked({ id, attempts: attempt }: JobSucceeded): void {
    this.#settled({ kind: 'settle-ok', id, attempt, operation: 'ack' });
  }

  @OnJobEvent(JobReleased)
  released({ id, attempts: attempt }: JobReleased): void {
    this.#settled({ kind: 'settle-ok', id, attempt, operation: 'release' });
  }

  @OnJobEvent(JobDeferred)
  deferred({ id, attempts: attempt }: JobDeferred): void {
    this.#settled({ kind: 'settle-ok', id, attempt, operation: 'defer' });
  }

  @OnJobEvent(JobFailedPermanently)
  failed({ id, attempts: attempt, cause }: JobFailedPermanently): void {
    this.#settled({ kind: 'settle-ok', id, attempt, operation: 'fail', cause });
  }

  @OnJobEvent(JobSettlementLost)
  lost({ id, attempts: attempt, operation }: JobSettlementLost): void {
    this.#settled({ kind: 'settle-stale', id, attempt, operation: operation as SettledOperation });
  }

  @OnJobEvent(JobSettlementUnknown)
  unknown({ id, attempts: attempt, operation }: JobSettlementUnknown): void {
    this.#settled({ kind: 'settle-unknown', id, attempt, operation: operation as SettledOperation });
  }

  @OnJobEvent(JobMalformed)
  malformed(): void {
    this.history.write({ kind: 'malformed' });
  }

  #settled(line: Omit<SettleEntry, 'atUs' | 'process'>): void {
    this.history.write({ ...line, sentUs: this.sent.takeSentUs(line.id) });
  }
}
