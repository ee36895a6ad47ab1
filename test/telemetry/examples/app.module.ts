import { Module } from '@nestjs/common';
import { KinetisQueueModule, memory, provideJobs } from '@kinetis/nestjs-queue';
import { openTelemetry } from '@kinetis/nestjs-queue/opentelemetry';
import { SendInvoice } from './send-invoice.job.js';

@Module({
  imports: [
    KinetisQueueModule.forRoot({
      connections: { default: memory() },
      worker: {},
      // #region telemetry
      telemetry: openTelemetry({
        measureQueues: { default: ['invoices'] }, // measured even without a worker
      }),
      // #endregion
    }),
  ],
  providers: [...provideJobs(SendInvoice)],
})
export class AppModule {}
