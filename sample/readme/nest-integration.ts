import { Controller, Get, Injectable, Scope } from '@nestjs/common';
import { HealthCheckService } from '@nestjs/terminus';
import { Handle, InjectQueue, Job, Queue } from '@kinetis/nestjs-queue';
import { QueueHealthIndicator } from '@kinetis/nestjs-queue/health';

@Injectable()
export class PageViews {
  // #region inject
  constructor(@InjectQueue('analytics') readonly analytics: Queue) {}
  // #endregion
}

// #region durable
@Injectable({ scope: Scope.REQUEST, durable: true })
export class TenantCache extends Map<string, string> {}
// #endregion

@Job()
export class ClearCache {
  @Handle()
  handle(cache: TenantCache): void {
    cache.clear();
  }
}

@Controller('health')
export class HealthController {
  constructor(
    private readonly queue: Queue,
    private readonly health: HealthCheckService,
    private readonly indicator: QueueHealthIndicator,
  ) {}

  @Get()
  async check() {
    // #region health
    const size = await this.queue.size('mail');
    const report = await this.health.check([
      () => this.indicator.backlogCheck('backlog', { queue: 'mail', maxWaiting: 1_000 }),
    ]);
    // #endregion
    return { size, report };
  }
}
