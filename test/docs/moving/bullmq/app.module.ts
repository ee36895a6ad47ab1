import { Module } from '@nestjs/common';
import { KinetisQueueModule, provideJobs } from '@kinetis/nestjs-queue';
import { NativeHandlers } from '@kinetis/nestjs-queue/bullmq';
import { redis } from '@kinetis/nestjs-queue/redis';
import { Mailer } from './mailer.js';
import { Publish, Render } from './publish-video.js';
import { Registrations } from './registrations.js';
import { MailHandlers } from './send-welcome.job.js';

const url = process.env['REDIS_URL'] ?? 'redis://127.0.0.1:6379';

// #region module
@Module({
  imports: [KinetisQueueModule.forRoot({ connections: { default: redis({ url, stateStore: true }) } })],
  providers: [NativeHandlers, MailHandlers, Mailer],
})
export class NativeJobsModule {}
// #endregion

@Module({ imports: [NativeJobsModule], providers: [Registrations, ...provideJobs(Render, Publish)] })
export class AppModule {}
