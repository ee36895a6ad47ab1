import { DeferJobException, FailJobException, Handle, Job, OnJobFailed } from '@kinetis/nestjs-queue';
import { Journal } from './journal.js';
import { Partner } from './partner.js';

@Job({ queue: 'partner', maxAttempts: 5 })
export class CallPartner {
  constructor(readonly order: number) {}

  @Handle()
  async handle(partner: Partner): Promise<void> {
    const { status, retryAfterSeconds } = await partner.call(this.order);
    // #region fail
    if (status === 404) throw new FailJobException('The partner does not know the order.');
    // #endregion
    // #region defer
    if (status === 429) throw new DeferJobException(retryAfterSeconds, 'The partner is busy.');
    // #endregion
  }

  // #region failed
  @OnJobFailed()
  failed(error: unknown, journal: Journal): void {
    journal.write(`order ${this.order} failed: ${String(error)}`);
  }
  // #endregion
}
