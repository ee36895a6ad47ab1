import { Module } from '@nestjs/common';
import {
  Handle,
  Job,
  JobDelivery,
  KinetisQueueModule,
  provideJobs,
  provideSchedules,
} from '@kinetis/nestjs-queue';
import { redis } from '@kinetis/nestjs-queue/redis';

@Job({ track: true })
export class BuildReport {
  constructor(readonly day: string) {}

  @Handle()
  async handle(delivery: JobDelivery): Promise<{ url: string }> {
    await delivery.progress(100);
    return { url: `/reports/${this.day}.csv` };
  }
}

@Module({
  imports: [KinetisQueueModule.forRoot({ connections: { default: redis({ stateStore: true }) } })],
  providers: [
    ...provideJobs(BuildReport),
    ...provideSchedules({
      name: 'nightly-report',
      cron: '0 3 * * *',
      job: (scheduledAt) => new BuildReport(scheduledAt.toISOString().slice(0, 10)),
    }),
  ],
})
export class ReportsModule {}
