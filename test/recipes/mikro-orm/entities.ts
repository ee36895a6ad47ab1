import { defineEntity, p } from '@mikro-orm/core';

export const Order = defineEntity({
  name: 'Order',
  tableName: 'orders',
  properties: { id: p.integer().primary(), cents: p.integer() },
});

export const Invoice = defineEntity({
  name: 'Invoice',
  tableName: 'invoices',
  properties: { id: p.integer().primary(), orderId: p.integer() },
});
