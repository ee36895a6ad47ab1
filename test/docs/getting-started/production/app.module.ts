import { Module } from '@nestjs/common';
import { ConfigModule, ConfigService } from '@nestjs/config';
import { TerminusModule } from '@nestjs/terminus';
import { KinetisQueueModule } from '@kinetis/nestjs-queue';
import { QueueDashboardModule } from '@kinetis/nestjs-queue/dashboard';
import { KinetisQueueHealthModule } from '@kinetis/nestjs-queue/health';
import { sql } from '@kinetis/nestjs-queue/sql';
import { AppController } from './app.controller.js';
import { AppService } from './app.service.js';
import { HealthController } from './health.controller.js';
import { MailModule } from './mail/mail.module.js';

@Module({
  imports: [
    ConfigModule.forRoot({ isGlobal: true }),
    KinetisQueueModule.forRootAsync({
      connections: ['default'],
      inject: [ConfigService],
      useFactory: (config) => ({
        default: sql({
          url: config.getOrThrow('DATABASE_URL'),
          monitoring: true, // records workers and metrics, and turns on the state store
          track: true, // keeps each job's status, attempts and result
          history: { maxAgeSeconds: 7 * 24 * 3600, maxCount: 100_000 },
        }),
      }),
    }),
    QueueDashboardModule.registerAsync({
      inject: [ConfigService],
      useFactory: (config: ConfigService) => ({ password: config.getOrThrow('DASHBOARD_PASSWORD') }),
    }),
    TerminusModule,
    KinetisQueueHealthModule,
    MailModule,
  ],
  controllers: [AppController, HealthController],
  providers: [AppService],
})
export class AppModule {}
