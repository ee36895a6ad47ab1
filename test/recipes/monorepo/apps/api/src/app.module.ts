import { Module } from '@nestjs/common';
import { ConfigService } from '@nestjs/config';
import { provideJobs } from '@kinetis/nestjs-queue';
import { QueueDashboardModule } from '@kinetis/nestjs-queue/dashboard';
import type { Request } from 'express';
import { ClsModule } from 'nestjs-cls';
import { CreateInvoice, JobsModule } from '@app/jobs';
import { AppController } from './app.controller';

@Module({
  imports: [
    JobsModule,
    ClsModule.forRoot({
      global: true,
      // Anyone can send this header. In your application, take the tenant from the authenticated user.
      middleware: { mount: true, setup: (cls, request: Request) => cls.set('tenant', request.get('tenant')) },
    }),
    QueueDashboardModule.registerAsync({
      inject: [ConfigService],
      useFactory: (config: ConfigService) => ({ password: config.getOrThrow('DASHBOARD_PASSWORD') }),
    }),
  ],
  controllers: [AppController],
  providers: [...provideJobs(CreateInvoice)],
})
export class AppModule {}
