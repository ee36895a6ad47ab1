import { Module } from '@nestjs/common';
import { provideJobs, provideSchedules } from '@kinetis/nestjs-queue';
import { CountRegistrations } from './count-registrations.job.js';

export const STATISTICS_SCHEDULE = 'count-registrations';

@Module({
  providers: [
    ...provideJobs(CountRegistrations),
    // One job each minute, however many workers run.
    ...provideSchedules({
      name: STATISTICS_SCHEDULE,
      cron: '* * * * *',
      job: (scheduledAt) => new CountRegistrations(scheduledAt),
    }),
  ],
})
export class StatisticsModule {}
