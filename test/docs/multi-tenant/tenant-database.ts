import { Inject, Injectable, Scope } from '@nestjs/common';
import { REQUEST } from '@nestjs/core';
import type { TenantPayload } from './tenant.strategy.js';

/** Stands in for a connection pool to one tenant's database. */
// #region database
@Injectable({ scope: Scope.REQUEST, durable: true })
export class TenantDatabase {
  static opened = 0;
  readonly tenant: string;
  readonly rows: string[] = [];

  constructor(@Inject(REQUEST) request: Partial<TenantPayload>) {
    if (request.tenant === undefined) throw new Error('This job has no tenant.');
    this.tenant = request.tenant;
    TenantDatabase.opened += 1;
  }
}
// #endregion
