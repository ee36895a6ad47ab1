import { Injectable } from '@nestjs/common';
import { DeferJobException, type JobDelivery, type JobMiddleware } from '@kinetis/nestjs-queue';
import { TENANT } from './current-tenant.js';

/** The most jobs per tenant that one worker runs at a time. Keep it below `--concurrency`. */
const SLOTS = 2;
const AGAIN_AFTER_SECONDS = 1;

// #region slots
@Injectable()
export class TenantSlots implements JobMiddleware {
  readonly #running = new Map<string, number>();

  async use({ metadata }: JobDelivery, next: () => Promise<unknown>): Promise<unknown> {
    const tenant = metadata[TENANT] ?? '';
    const running = this.#running.get(tenant) ?? 0;
    if (running >= SLOTS) throw new DeferJobException(AGAIN_AFTER_SECONDS, `${tenant} runs ${running} jobs`);
    this.#running.set(tenant, running + 1);
    try {
      return await next();
    } finally {
      this.#running.set(tenant, (this.#running.get(tenant) ?? 1) - 1);
    }
  }
}
// #endregion
