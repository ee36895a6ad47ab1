import { Injectable } from '@nestjs/common';
import { Handle, Job } from '@kinetis/nestjs-queue';

@Injectable()
export class Orders {
  readonly imported: string[] = [];

  async importFile(file: string, shop: string): Promise<void> {
    this.imported.push(`${file} of ${shop}`);
  }
}

// #region job
@Job({
  queue: 'orders',
  maxAttempts: 3,
  backoff: { base: 5, factor: 2, max: 600, jitter: 0.5 },
  timeoutSeconds: 900,
})
export class ImportOrders {
  constructor(
    readonly file: string,
    readonly shop: string,
  ) {}

  @Handle()
  async handle(orders: Orders): Promise<void> {
    await orders.importFile(this.file, this.shop);
  }
}
// #endregion
