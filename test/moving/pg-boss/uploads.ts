import { MikroORM } from '@mikro-orm/core';
import { Injectable } from '@nestjs/common';
import { Queue } from '@kinetis/nestjs-queue';
import { ImportOrders } from './import-orders.job.js';

@Injectable()
export class Uploads {
  constructor(
    private readonly queue: Queue,
    private readonly orm: MikroORM,
  ) {}

  /** Commits the row and the job together. Stores neither and returns false if the shop already has an import. */
  async store(file: string, shop: string): Promise<boolean> {
    // #region transaction
    return this.orm.em.fork().transactional(async (transaction) => {
      const options = { transaction, uniqueKey: `import-${shop}` };
      const id = await this.queue.push(new ImportOrders(file, shop), options);
      if (id === null) return false;
      const context = transaction.getTransactionContext();
      await transaction
        .getConnection()
        .execute('insert into uploads (file) values (?)', [file], 'run', context);
      return true;
    });
    // #endregion
  }
}
