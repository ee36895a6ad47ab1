import { DeferJobException, FailJobException, Handle, Job, JobDelivery } from '@kinetis/nestjs-queue';
import { Payments } from './services.js';

// #region example
// Waits 10, 20, 40 and 80 seconds between its five attempts.
@Job({ queue: 'payments', maxAttempts: 5, backoff: { base: 10, factor: 2, max: 600 } })
export class ChargeOrder {
  constructor(readonly orderId: number) {}

  @Handle()
  async handle(payments: Payments, delivery: JobDelivery): Promise<void> {
    const { ok, status } = await payments.charge(this.orderId, { idempotencyKey: delivery.id });

    if (status === 402) throw new FailJobException('The card was declined.');
    if (status === 429) throw new DeferJobException(60, 'The payment API is busy.');
    if (!ok) throw new Error(`The payment API returned ${status}.`);
  }
}
// #endregion
