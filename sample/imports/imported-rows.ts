import { Injectable } from '@nestjs/common';
import { MikroORM } from '@mikro-orm/core';
import { Registration } from '../registrations/registration.entity.js';

/**
 * A batch counts a success a moment after its commit, and a cancelled batch ends at once. Its `succeeded` can then still
 * rise, so only the table knows how many rows were imported.
 */
@Injectable()
export class ImportedRows {
  constructor(private readonly orm: MikroORM) {}

  /** Call it after you have read the batch's status. Once that has ended, no more rows are added. */
  count(importId: string): Promise<number> {
    return this.orm.em.fork().count(Registration, { importId });
  }
}
