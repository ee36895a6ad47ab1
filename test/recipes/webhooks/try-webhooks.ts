import { setTimeout } from 'node:timers/promises';
import { NestFactory } from '@nestjs/core';
import { Queue } from '@kinetis/nestjs-queue';
import { AppModule } from './app.module.js';
import { Endpoints } from './webhooks/endpoints.js';
import { WebhookClient } from './webhooks/webhook-client.js';
import { Webhooks } from './webhooks/webhooks.module.js';

const app = await NestFactory.createApplicationContext(AppModule, { logger: ['error'] });
const [webhooks, endpoints] = [app.get(Webhooks), app.get(Endpoints)];
let status = 410;
app.get(WebhookClient).post = async (_url, body) => {
  console.log(body, status);
  return status;
};

const { id } = await endpoints.create('https://receiver.example/hooks');
await webhooks.send(id, { order: 1 });
await webhooks.send(id, { order: 2 });
while (!(await endpoints.find(id))?.disabledReason) await setTimeout(100);
console.log('Disabled:', (await endpoints.find(id))?.disabledReason);

const last = await webhooks.send(id, { order: 3 });
status = 204;
await webhooks.replay(id);
await app.get(Queue).job(last).result();
await app.close();
