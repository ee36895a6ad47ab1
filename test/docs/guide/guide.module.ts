import { Module } from '@nestjs/common';
import { KinetisQueueModule, memory, provideJobs } from '@kinetis/nestjs-queue';
import { BillingService } from './billing.service.js';
import { BookPickup } from './book-pickup.job.js';
import { ChargeOrder } from './charge-order.job.js';
import { CheckoutService } from './checkout.service.js';
import { ImportPrices } from './import-prices.job.js';
import { JobAlerts } from './job-alerts.js';
import { BookOrder, SendInvoice } from './order.jobs.js';
import { OrdersService } from './orders.service.js';
import { SendOrderConfirmation } from './send-order-confirmation.job.js';
import { SendPaymentReminder } from './send-payment-reminder.job.js';
import { StartSubscription } from './start-subscription.job.js';
import { Support } from './support.js';
import { TenantMiddleware } from './tenant.middleware.js';

const queueConnections = () => ({ default: memory() });

@Module({
  imports: [
    KinetisQueueModule.forRootAsync({
      connections: ['default'],
      useFactory: queueConnections,
      middleware: [TenantMiddleware],
      // Keep your other options.
    }),
  ],
  providers: [
    BillingService,
    CheckoutService,
    JobAlerts,
    OrdersService,
    Support,
    TenantMiddleware,
    ...provideJobs(
      BookOrder,
      BookPickup,
      ChargeOrder,
      ImportPrices,
      SendInvoice,
      SendOrderConfirmation,
      SendPaymentReminder,
      StartSubscription,
    ),
  ],
})
export class GuideModule {}
