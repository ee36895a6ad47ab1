// Places an order for each amount, and fails if the closed application leaves a connection open.
import assert from 'node:assert/strict';
import { subscribe } from 'node:diagnostics_channel';
import { NestFactory } from '@nestjs/core';
import { AppModule } from './dist/app.module.js';
import { OrdersService } from './dist/orders/orders.service.js';

const sockets = [];
subscribe('net.client.socket', ({ socket }) => sockets.push(socket));

const app = await NestFactory.createApplicationContext(AppModule);
for (const cents of process.argv.slice(2))
  await app.get(OrdersService).place(Number(cents)).catch(console.error);
await app.close();
await new Promise((resolve) => setImmediate(resolve));

assert.notEqual(sockets.length, 0);
assert.equal(sockets.filter((socket) => socket.writable).length, 0);
