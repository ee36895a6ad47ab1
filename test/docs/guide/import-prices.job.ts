import { Handle, Job, JobDelivery } from '@kinetis/nestjs-queue';
import { Catalog } from './services.js';

// #region example
@Job({ timeoutSeconds: 120, maxAttempts: 3, backoff: 60 })
export class ImportPrices {
  constructor(readonly supplierId: number) {}

  @Handle()
  async handle(catalog: Catalog, delivery: JobDelivery): Promise<void> {
    const url = `${process.env.PRICES_URL}/${this.supplierId}`;
    const response = await fetch(url, { signal: delivery.signal });
    if (!response.ok) throw new Error(`The supplier returned ${response.status}.`);
    await catalog.updatePrices(await response.text());
  }
}
// #endregion
