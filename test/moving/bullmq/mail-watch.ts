import { Injectable } from '@nestjs/common';
import { JobFailedPermanently, JobSucceeded, OnJobEvent } from '@kinetis/nestjs-queue';

@Injectable()
export class MailWatch {
  readonly lines: string[] = [];

  // #region listeners
  @OnJobEvent(JobSucceeded)
  completed(event: JobSucceeded): void {
    this.lines.push(`${event.class} ran in attempt ${event.attempts}`);
  }

  /** Emitted once, after the last attempt. An attempt that will be retried emits JobReleased. */
  @OnJobEvent(JobFailedPermanently)
  failed(event: JobFailedPermanently): void {
    this.lines.push(`${event.class} failed: ${event.cause}`);
  }
  // #endregion
}
