import { Injectable } from '@nestjs/common';
import { JobFailedPermanently, OnJobEvent } from '@kinetis/nestjs-queue';
import { Alerts } from './services.js';

// #region example
@Injectable()
export class JobAlerts {
  constructor(private readonly alerts: Alerts) {}

  @OnJobEvent(JobFailedPermanently)
  async report(event: JobFailedPermanently): Promise<void> {
    await this.alerts.send(`${event.class} ${event.id} failed: ${event.cause}`);
  }
}
// #endregion
