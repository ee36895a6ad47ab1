import type { JobDelivery } from '@kinetis/nestjs-queue';
import type { History } from './history.js';

/** What the jobs of both versions have in common: they say that they were done, and with which arguments. */
export abstract class DeployJob {
  protected done(history: History, delivery: JobDelivery, n: number, more: readonly unknown[]): void {
    history.write('done', { id: delivery.id, n, attempt: delivery.attempts, job: delivery.name, more });
  }
}
