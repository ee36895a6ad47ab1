import { Handle, Job, JobDelivery } from '@kinetis/nestjs-queue';
import { Journal } from './journal.js';

// #region job
@Job({ timeoutSeconds: 600 })
export class ImportFile {
  constructor(readonly parts: readonly string[]) {}

  @Handle()
  async handle(journal: Journal, delivery: JobDelivery): Promise<void> {
    for (const part of this.parts) {
      delivery.signal.throwIfAborted(); // or fetch(url, { signal: delivery.signal })
      journal.write(`imported ${part}`);
    }
    await delivery.extend({ seconds: 120 }); // before work that blocks the event loop
    journal.write(`indexed in attempt ${delivery.attempts}`);
  }
}
// #endregion
