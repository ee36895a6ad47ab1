// @module-tag no-server
import type { Type } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { defineJob, provideJobs, Queue } from '@kinetis/nestjs-queue';
import { drain, recordQueues } from '@kinetis/nestjs-queue/testing';
import { expect, onTestFinished, test } from 'vitest';
import { ExportEventsController } from './export-events.controller.js';
import { ExportsController, ExportYearlyOrders } from './exports.module.js';

class Payroll extends defineJob('payroll', { track: true }) {}

async function open(...controllers: Type[]) {
  const builder = Test.createTestingModule({ controllers, providers: provideJobs(ExportYearlyOrders) });
  recordQueues(builder);
  const app = (await builder.compile()).createNestApplication({ forceCloseConnections: true });
  onTestFinished(() => app.close());
  app.use((request, _response, next) => {
    if (request.headers['user'] !== '0') request.user = { id: Number(request.headers['user']) };
    next();
  });
  await app.listen(0, '127.0.0.1');
  const url = `${await app.getUrl()}/exports`;
  const request = async (path: string, { method = 'GET', user = 1 } = {}) => {
    const response = await fetch(`${url}${path}`, { method, headers: { user: String(user) } });
    return { status: response.status, text: await response.text() };
  };
  return { app, queue: app.get(Queue), request };
}

test('an export reports its progress, also as events', async () => {
  const { app, request } = await open(ExportsController, ExportEventsController);
  const { text: id } = await request('', { method: 'POST' });
  await drain(app);
  const finished = { state: 'succeeded', progress: { done: 12, total: 12 } };
  expect(JSON.parse((await request(`/${id}`)).text)).toMatchObject(finished);
  expect((await request(`/${id}/events`)).text).toContain(JSON.stringify(finished));
});

test('only its owner sees an export, and every other id gets the same response', async () => {
  const { app, queue, request } = await open(ExportsController, ExportEventsController);
  const { text: id } = await request('', { method: 'POST' });
  const missing = await request('/no-such-job');
  expect(missing.status).toBe(404);
  expect(JSON.parse((await request(`/${id}`)).text)).toMatchObject({ state: 'waiting' });
  expect(await request(`/${id}`, { user: 2 })).toEqual(missing);
  expect(await request(`/${id}/events`, { user: 2 })).toEqual(missing);
  for (const path of [`/${id}`, `/${id}/events`]) expect((await request(path, { user: 0 })).status).toBe(401);

  await drain(app);
  expect(JSON.parse((await request(`/${id}`)).text).result).toEqual({ url: `/downloads/${id}.csv` });
  expect(await request(`/${id}`, { user: 2 })).toEqual(missing);

  const withoutOwner = await queue.push(new ExportYearlyOrders());
  const payroll = await queue.push(new Payroll(), { metadata: { owner: '1' } });
  for (const other of [withoutOwner, payroll])
    for (const path of [`/${other}`, `/${other}/events`]) expect(await request(path)).toEqual(missing);
});
