import 'reflect-metadata';
import { JobSucceeded, KinetisQueueModule, OnJobEvent, provideJobs } from '@kinetis/nestjs-queue';
import { openTelemetry } from '@kinetis/nestjs-queue/opentelemetry';
import { redis } from '@kinetis/nestjs-queue/redis';
import { sql } from '@kinetis/nestjs-queue/sql';
import { Module } from '@nestjs/common';
import * as jobs from './jobs.mjs';

/** A child copies a result that cannot be stored only if a listener would get it. */
class ResultListener {
  onSuccess() {}
}
OnJobEvent(JobSucceeded)(ResultListener.prototype, 'onSuccess');

export function createAppModule({ DB_URL, REDIS_URL, QUEUE_PREFIX }) {
  const connection = DB_URL
    ? sql({ url: DB_URL, monitoring: true })
    : redis({ url: REDIS_URL, prefix: QUEUE_PREFIX, monitoring: true });
  const queueModule = KinetisQueueModule.forRoot({
    connections: { default: connection },
    isolation: { maxProcesses: 2 },
    telemetry: openTelemetry(),
  });
  class AppModule {}
  Module({ imports: [queueModule], providers: [ResultListener, ...provideJobs(...Object.values(jobs))] })(
    AppModule,
  );
  return AppModule;
}
