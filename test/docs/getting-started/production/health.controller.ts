import { Controller, Get } from '@nestjs/common';
import { HealthCheckService } from '@nestjs/terminus';
import { QueueHealthIndicator } from '@kinetis/nestjs-queue/health';

@Controller('health')
export class HealthController {
  constructor(
    private readonly health: HealthCheckService,
    private readonly queues: QueueHealthIndicator,
  ) {}

  @Get()
  check() {
    return this.health.check([() => this.queues.connectionCheck('queue')]);
  }
}
