import { Injectable } from '@nestjs/common';
import {
  type JobEvent,
  JobFailedPermanently,
  JobReleased,
  JobSettlementLost,
  JobSettlementUnknown,
  JobSucceeded,
  OnJobEvent,
} from '@kinetis/nestjs-queue';
import { History } from './history.js';

/** Writes each outcome to the history. */
@Injectable()
export class OutcomesListener {
  constructor(private readonly history: History) {}

  @OnJobEvent(JobSucceeded, JobReleased, JobFailedPermanently, JobSettlementLost, JobSettlementUnknown)
  record(event: JobEvent): void {
    this.history.write(event.constructor.name, { id: event.id, attempt: event.attempts });
  }
}
