import { Module } from '@nestjs/common';
import { provideJobs } from '@kinetis/nestjs-queue';
import { OrdersController } from './orders.controller.js';
import { ProcessOrder } from './process-order.job.js';

@Module({ controllers: [OrdersController], providers: provideJobs(ProcessOrder) })
export class OrdersModule {}
