import { integer, pgTable, serial } from 'drizzle-orm/pg-core';

export const orders = pgTable('orders', {
  id: serial().primaryKey(),
  cents: integer().notNull(),
});

export const invoices = pgTable('invoices', {
  id: serial().primaryKey(),
  orderId: integer('order_id').notNull(),
});
