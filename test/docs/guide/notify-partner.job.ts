import { Handle, Job } from '@kinetis/nestjs-queue';
import { Partner } from './partner.js';

// #region job
// Waits 10, 20, 40 and 80 seconds between its five attempts.
@Job({ maxAttempts: 5, backoff: { base: 10, factor: 2, max: 600 } })
export class NotifyPartner {
  constructor(readonly order: number) {}

  @Handle()
  async handle(partner: Partner): Promise<void> {
    const { status } = await partner.call(this.order);
    if (status !== 200) throw new Error(`The partner returned ${status}.`);
  }
}
// #endregion
