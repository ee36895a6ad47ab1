import { AsyncLocalStorage } from 'node:async_hooks';
import { Injectable } from '@nestjs/common';
import type { JobDelivery, JobMiddleware } from '@kinetis/nestjs-queue';

// #region example
export const currentTenant = new AsyncLocalStorage<string | undefined>();

@Injectable()
export class TenantMiddleware implements JobMiddleware {
  use(delivery: JobDelivery, next: () => Promise<unknown>): Promise<unknown> {
    return currentTenant.run(delivery.metadata['tenant'], next);
  }
}
// #endregion
