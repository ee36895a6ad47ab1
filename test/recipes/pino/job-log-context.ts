import { Injectable } from '@nestjs/common';
import type { JobDelivery, JobMiddleware } from '@kinetis/nestjs-queue';
import { PinoLogger } from 'nestjs-pino';

@Injectable()
export class JobLogContext implements JobMiddleware {
  constructor(private readonly logger: PinoLogger) {}

  use(delivery: JobDelivery, next: () => Promise<unknown>): Promise<unknown> {
    const bindings = { jobId: delivery.id, jobName: delivery.name, jobAttempt: delivery.attempts };
    return this.logger.runInContext(next, { bindings });
  }
}
