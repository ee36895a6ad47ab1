import { Handle, Job, JobDelivery } from '@kinetis/nestjs-queue';
import { type Report, ReportBuilder } from './report-builder.js';

@Job({ queue: 'reports', maxAttempts: 3, group: (job: BuildReport) => job.month })
export class BuildReport {
  /** `month` looks like 2026-11. */
  constructor(readonly month: string) {}

  @Handle()
  handle(reports: ReportBuilder, delivery: JobDelivery): Promise<Report> {
    // The signal aborts when the job is cancelled.
    return reports.build(this.month, delivery.signal, (percent) => delivery.progress(percent));
  }
}
