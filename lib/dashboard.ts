export {
  QueueDashboardModule,
  type QueueDashboardAsyncOptions,
  type QueueDashboardRoute,
} from './dashboard/dashboard.module.js';
export type { DashboardAction, QueueDashboardOptions } from './dashboard/options.js';
