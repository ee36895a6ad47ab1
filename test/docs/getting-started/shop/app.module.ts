import { Module } from '@nestjs/common';
import { ConfigModule, ConfigService } from '@nestjs/config';
import { TerminusModule } from '@nestjs/terminus';
import { KinetisQueueModule } from '@kinetis/nestjs-queue';
import { QueueDashboardModule } from '@kinetis/nestjs-queue/dashboard';
import { KinetisQueueHealthModule } from '@kinetis/nestjs-queue/health';
import { AppController } from './app.controller.js';
import { AppService } from './app.service.js';
import { HealthController } from './health.controller.js';
import { MailModule } from './mail/mail.module.js';
import queueConnections from './queue.config.js';

@Module({
  imports: [
    ConfigModule.forRoot({ isGlobal: true }),
    KinetisQueueModule.forRootAsync({
      connections: ['default'],
      useFactory: queueConnections,
      // For development: runs the jobs inside the application.
      workerFactory: () => process.env.RUN_WORKER === 'true' && { shutdownTimeoutSeconds: 2 },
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
