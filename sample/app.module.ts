import { type CanActivate, Module } from '@nestjs/common';
import { KinetisQueueModule } from '@kinetis/nestjs-queue';
import { QueueDashboardModule } from '@kinetis/nestjs-queue/dashboard';
import { sql } from '@kinetis/nestjs-queue/sql';
import { DASHBOARD_PATH } from './board/dashboard-login.js';
import { isLocal } from './board/local-only.js';
import { DatabaseModule } from './database/database.module.js';
import { DemoModule } from './demo/demo.module.js';
import { DraftsModule } from './drafts/drafts.module.js';
import { DuplicatesModule } from './duplicates/duplicates.module.js';
import { HealthModule } from './health/health.module.js';
import { HomeController } from './home.controller.js';
import { ImportsModule } from './imports/imports.module.js';
import { OrdersModule } from './orders/orders.module.js';
import { RegistrationsModule } from './registrations/registrations.module.js';
import { ReportsModule } from './reports/reports.module.js';
import { readSettings } from './settings.js';
import { StatisticsModule } from './statistics/statistics.module.js';

const localUnlessPassword: CanActivate = {
  canActivate: (context) =>
    readSettings().boardPassword !== null || isLocal(context.switchToHttp().getRequest()),
};

@Module({
  imports: [
    DatabaseModule,
    // Jobs are kept in the application's own database, over its own MikroORM. So are statuses, batches and schedules.
    KinetisQueueModule.forRoot({
      connections: {
        default: sql({
          // The dashboard can search the arguments of finished jobs. Sensitive ones are kept too, so a real application
          // also sets `encryption`.
          track: { args: true },
          monitoring: true,
          // However many workers run, they send at most 10 emails a second, and build each month's report once at a time.
          limits: {
            mail: { rate: { max: 10, perSeconds: 1 } },
            reports: { perGroup: { concurrency: 1 } },
            webhooks: { perGroup: { concurrency: 2 } },
            // The budgets count the tokens of a language model.
            drafts: {
              concurrency: 50,
              budget: { max: 90_000, perSeconds: 60 },
              perGroup: { concurrency: 5, budget: { max: 20_000, perSeconds: 60 } },
            },
          },
        }),
      },
      // `node dist/worker` does not need this option. A worker inside the web application does.
      isolation: { entry: new URL('worker.js', import.meta.url) },
    }),
    QueueDashboardModule.registerAsync({
      path: DASHBOARD_PATH,
      guards: [localUnlessPassword],
      useFactory: () => ({ password: readSettings().boardPassword ?? undefined }),
    }),
    DemoModule,
    RegistrationsModule,
    ReportsModule,
    ImportsModule,
    DraftsModule,
    DuplicatesModule,
    OrdersModule,
    StatisticsModule,
    HealthModule,
  ],
  controllers: [HomeController],
})
export class AppModule {}
