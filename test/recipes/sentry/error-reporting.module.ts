import { Module } from '@nestjs/common';
import { APP_FILTER } from '@nestjs/core';
import { SentryGlobalFilter, SentryModule } from '@sentry/nestjs/setup';
import { JobErrorReporter } from './job-error-reporter.js';

@Module({
  imports: [SentryModule.forRoot()],
  providers: [JobErrorReporter, { provide: APP_FILTER, useClass: SentryGlobalFilter }],
})
export class ErrorReportingModule {}
