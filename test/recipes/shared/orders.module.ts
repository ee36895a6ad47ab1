import { Module } from '@nestjs/common';
import { provideJobs } from '@kinetis/nestjs-queue';
import { DatabaseModule } from '../database/database.module.js';
import { CreateInvoice } from './create-invoice.job.js';
import { OrdersService } from './orders.service.js';

@Module({
  imports: [DatabaseModule],
  providers: [OrdersService, ...provideJobs(CreateInvoice)],
  exports: [OrdersService],
})
export class OrdersModule {}
