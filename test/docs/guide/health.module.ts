import { Controller, Get, Module, UseGuards } from '@nestjs/common';
import { HealthCheck, HealthCheckService, TerminusModule } from '@nestjs/terminus';
import { KinetisQueueHealthModule, QueueHealthIndicator } from '@kinetis/nestjs-queue/health';
import { MonitorGuard } from '../getting-started/shop/monitor.guard.js';

@Controller('health')
export class HealthController {
  constructor(
    private readonly health: HealthCheckService,
    private readonly queues: QueueHealthIndicator,
  ) {}

  // #region ready
  /** Readiness: the backend responds. */
  @Get('ready')
  @HealthCheck()
  ready() {
    return this.health.check([() => this.queues.connectionCheck('queue')]);
  }
  // #endregion

  /** Liveness: the in-app worker is still running. */
  @Get('live')
  @HealthCheck()
  live() {
    return this.health.check([() => this.queues.workerCheck('worker')]);
  }

  /** For alerting: the workers keep up with the queue. */
  @Get('backlog')
  @UseGuards(MonitorGuard)
  @HealthCheck()
  backlog() {
    const limits = { queue: 'orders', maxWaiting: 1_000, maxOldestSeconds: 300 };
    return this.health.check([() => this.queues.backlogCheck('orders', limits)]);
  }

  @Get('queue-server')
  @UseGuards(MonitorGuard)
  server() {
    return this.health.check([() => this.queues.serverCheck('queue-server')]);
  }
}

@Module({
  imports: [TerminusModule.forRoot({ logger: false }), KinetisQueueHealthModule],
  controllers: [HealthController],
})
export class HealthModule {}
