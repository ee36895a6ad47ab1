import { Injectable } from '@nestjs/common';
import { JobFailedPermanently, JobReleased, JobSucceeded, OnJobEvent } from '@kinetis/nestjs-queue';
import { Journal } from './journal.js';

// #region listener
@Injectable()
export class JobWatch {
  constructor(private readonly journal: Journal) {}

  @OnJobEvent(JobSucceeded, JobReleased)
  attempted(event: JobSucceeded | JobReleased): void {
    const outcome = event instanceof JobSucceeded ? 'ran' : `retries in ${event.delaySeconds} s`;
    this.journal.write(`${event.class} ${outcome}`);
  }

  @OnJobEvent(JobFailedPermanently)
  alert(event: JobFailedPermanently): void {
    this.journal.write(`${event.class} failed: ${event.cause}`);
  }
}
// #endregion
