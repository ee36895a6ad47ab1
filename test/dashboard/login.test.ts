// @module-tag no-server
import { get as httpGet } from 'node:http';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { afterEach, describe, expect, test, vi } from 'vitest';
import { QueueDashboardModule } from '../../lib/dashboard.js';
import { KinetisQueueModule, memory } from '../../lib/index.js';
import { startDashboard } from './support.js';

const GOOD = '9c1f5e7a2b8d4f60a3e1';
const basic = (password: string, user = 'any') => ({ authorization: `Basic ${btoa(`${user}:${password}`)}` });

afterEach(() => void vi.unstubAllEnvs());

describe('a weak password', () => {
  test.for([
    ['production', 'change-me'],
    ['production', 'a-long-random-password'],
    ['production', '$(openssl rand -hex 16)'],
    ['production', 'secret'.padEnd(20)],
    ['staging', GOOD.slice(0, 15)],
  ])('fails the boot with NODE_ENV=%s: "%s"', async ([environment, password]) => {
    vi.stubEnv('NODE_ENV', environment);
    const error = await startDashboard({ password }).catch((thrown: unknown) => thrown);
    expect(error).toMatchObject({ code: 'QUEUE_CONFIGURATION' });
    expect(String(error)).not.toContain(password);
  });

  test('does not stop a worker, which serves no dashboard', async () => {
    vi.stubEnv('NODE_ENV', 'production');
    @Module({
      imports: [
        KinetisQueueModule.forRoot({ connections: { default: memory() } }),
        QueueDashboardModule.register({ password: 'change-me' }),
      ],
    })
    class AppModule {}
    const app = await NestFactory.createApplicationContext(AppModule, { logger: false, abortOnError: false });
    await expect(app.close()).resolves.toBeUndefined();
  });

  test.for([
    { environment: undefined, password: 'change-me', elsewhere: 403 },
    { environment: '', password: 'change-me', elsewhere: 403 },
    { environment: 'development', password: 'change-me', elsewhere: 200 },
    { environment: undefined, password: GOOD, elsewhere: 200 },
    { environment: 'production', password: GOOD, elsewhere: 200 },
  ])('with NODE_ENV=$environment, $password gets $elsewhere from elsewhere', async (row) => {
    vi.stubEnv('NODE_ENV', row.environment);
    const { url, logged } = await startDashboard({ password: row.password });
    const statusWith = (headers: object) =>
      new Promise((resolve) =>
        httpGet(url, { headers: { ...basic(row.password), ...headers } }, (response) =>
          resolve(response.resume().statusCode),
        ),
      );
    expect(await statusWith({})).toBe(200);
    expect(await statusWith({ host: 'shop.test' })).toBe(row.elsewhere);
    expect(await statusWith({ 'x-forwarded-for': '192.0.2.1' })).toBe(row.elsewhere);
    expect(logged.length > 0).toBe(row.elsewhere === 403);
  });
});

describe.each(['express', 'fastify'])('on %s', (platform) => {
  test('a request without a password is no failure', async () => {
    const { get, logged } = await startDashboard({ password: GOOD }, { platform });
    for (const headers of Array.from({ length: 15 }, () => [{}, { authorization: 'Bearer a' }]).flat())
      expect((await get({}, { headers })).status).toBe(401);
    expect(logged).toEqual([]);
  });

  test('wrong passwords are limited and logged, and the right one still logs in', async () => {
    const { url, get, logged } = await startDashboard({ password: GOOD }, { platform });
    const [cookie] = (await fetch(url, { headers: basic(GOOD) })).headers.getSetCookie()[0].split(';');
    const leaving = new AbortController();
    const guesses = Array.from({ length: 300 }, (_, index) =>
      get({}, { headers: basic(`guess-${index}`, 'forged\nline'), signal: leaving.signal }).then(
        ({ status }) => (status === 429 ? status : Promise.reject(status)),
      ),
    );
    expect(await Promise.any(guesses)).toBe(429);

    expect((await get({}, { headers: { ...basic(GOOD), cookie } })).status).toBe(200);
    expect((await get({}, { headers: { cookie } })).status).toBe(401);
    leaving.abort();
    expect((await get({}, { headers: basic(GOOD) })).status).toBe(200);
    expect(logged).toEqual([expect.stringContaining('127.0.0.1')]);
    expect(logged.join()).not.toMatch(/guess-|forged/);
  });
});
