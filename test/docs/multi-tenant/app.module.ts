import { type MiddlewareConsumer, Module, type NestModule } from '@nestjs/common';
import { APP_GUARD, ContextIdFactory } from '@nestjs/core';
import { KinetisQueueModule, memory, provideJobs } from '@kinetis/nestjs-queue';
import { captureTenant } from './current-tenant.js';
import { InvoicesController } from './invoices.controller.js';
import { ArchiveInvoice, SendInvoice } from './send-invoice.job.js';
import { TenantDatabase, TenantPools } from './tenant-database.js';
import { TenantGuard } from './tenant.guard.js';
import { DeliveryTenant, RequestTenant } from './tenant.middleware.js';
import { TenantStrategy } from './tenant.strategy.js';

const queueConnections = () => ({ default: memory() });

@Module({
  imports: [
    KinetisQueueModule.forRootAsync({
      connections: ['default'],
      useFactory: queueConnections,
      captureMetadata: captureTenant,
      middleware: [DeliveryTenant],
    }),
  ],
  controllers: [InvoicesController],
  providers: [
    { provide: APP_GUARD, useClass: TenantGuard },
    DeliveryTenant,
    TenantDatabase,
    TenantPools,
    ...provideJobs(ArchiveInvoice, SendInvoice),
  ],
})
export class AppModule implements NestModule {
  // #region strategy
  constructor() {
    ContextIdFactory.apply(new TenantStrategy(new Set(['acme', 'globex'])));
  }
  // #endregion

  configure(consumer: MiddlewareConsumer): void {
    consumer.apply(RequestTenant).forRoutes(InvoicesController);
  }
}
