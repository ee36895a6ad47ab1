import { Inject, Injectable, type OnApplicationShutdown, Scope } from '@nestjs/common';
import { REQUEST } from '@nestjs/core';
import knex, { type Knex } from 'knex';
import type { TenantPayload } from './tenant.strategy.js';

// #region example
/** A singleton closes the pools, because Nest calls no shutdown hooks on durable providers. */
@Injectable()
export class TenantPools implements OnApplicationShutdown {
  private readonly pools: Knex[] = [];

  open(tenant: string): Knex {
    const url = new URL(process.env.DATABASE_URL!);
    url.pathname = `/shop_${tenant}`;
    const pool = knex({ client: 'pg', connection: url.href });
    this.pools.push(pool);
    return pool;
  }

  async onApplicationShutdown(): Promise<void> {
    await Promise.all(this.pools.map((pool) => pool.destroy()));
  }
}

@Injectable({ scope: Scope.REQUEST, durable: true })
export class TenantDatabase {
  readonly knex: Knex;

  constructor(@Inject(REQUEST) { tenant }: Partial<TenantPayload>, pools: TenantPools) {
    if (tenant === undefined) throw new Error('The tenant is missing or unknown.');
    this.knex = pools.open(tenant);
  }
}
// #endregion
