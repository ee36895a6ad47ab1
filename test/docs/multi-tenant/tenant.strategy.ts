import {
  type ContextId,
  ContextIdFactory,
  type ContextIdStrategy,
  type HostComponentInfo,
} from '@nestjs/core';
import { TENANT } from './current-tenant.js';

// #region example
/** What a tenant's durable providers receive as REQUEST. */
export interface TenantPayload {
  readonly tenant: string;
}

/** An HTTP request or a job delivery. Both have headers. */
interface WithHeaders {
  readonly headers: Readonly<Record<string, string | string[] | undefined>>;
}

/** Durable providers are created once per tenant, and other scoped providers once per request or delivery. */
export class TenantStrategy implements ContextIdStrategy<WithHeaders> {
  readonly #trees = new Map<string, ContextId>();

  constructor(private readonly tenants: ReadonlySet<string>) {}

  attach(contextId: ContextId, { headers }: WithHeaders) {
    const tenant = headers[TENANT];
    // Accept only known tenants, because Nest never frees their providers.
    // Do not throw here, or every job without a tenant fails.
    if (typeof tenant !== 'string' || !this.tenants.has(tenant)) return () => contextId;
    const tree = this.#trees.get(tenant) ?? ContextIdFactory.create();
    this.#trees.set(tenant, tree);
    const payload: TenantPayload = { tenant };
    return {
      resolve: ({ isTreeDurable }: HostComponentInfo) => (isTreeDurable ? tree : contextId),
      payload,
    };
  }
}
// #endregion
