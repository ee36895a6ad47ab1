import type { JobDelivery } from '@kinetis/nestjs-queue';
import type { History } from './history.js';

/** The base class of both versions' jobs. It records each completed job with its arguments. */
export abstract class DeployJob {
  protected done(history: History, delivery: JobDelivery, n: number, more: readonly unknown[]): void {
    history.write('done', { id: delivery.id, n, attempt: delivery.attempts, job: delivery.name, more });
  }
}
