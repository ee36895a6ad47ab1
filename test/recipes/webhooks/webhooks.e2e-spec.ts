import { Test, type TestingModule } from '@nestjs/testing';
import { advanceTime, drain, recordQueues, runJob } from '@kinetis/nestjs-queue/testing';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { Endpoints } from '../src/webhooks/endpoints.js';
import { SendWebhook } from '../src/webhooks/send-webhook.job.js';
import { WebhookClient } from '../src/webhooks/webhook-client.js';
import { Webhooks, WebhooksModule } from '../src/webhooks/webhooks.module.js';

const HOUR = 3_600;
const endpoint = { url: 'https://receiver.example', secret: 'secret', healthyAt: new Date(0) };
const endpoints = {
  find: () => endpoint,
  markHealthy: () => (endpoint.healthyAt = new Date()),
  markDisabled: vi.fn(),
};
const post = vi.fn<WebhookClient['post']>();
let app: TestingModule;

beforeEach(async () => {
  endpoint.healthyAt = new Date(0);
  endpoints.markDisabled.mockClear();
  post.mockReset().mockResolvedValue(503);
  const builder = Test.createTestingModule({ imports: [WebhooksModule] });
  recordQueues(builder, { limits: { webhooks: { perGroup: { concurrency: 1, ordered: true } } } });
  builder.overrideProvider(Endpoints).useValue(endpoints).overrideProvider(WebhookClient).useValue({ post });
  app = await builder.compile();
  app.useLogger(false);
});
afterEach(() => app.close());

test('a webhook is retried for three days', async () => {
  const job = new SendWebhook('acme', '{}');
  expect(await runJob(app, job, { waitedSeconds: 71 * HOUR })).toMatchObject({ outcome: 'released' });
  expect(endpoints.markDisabled).not.toHaveBeenCalled();

  await runJob(app, job, { waitedSeconds: 73 * HOUR });
  expect(endpoints.markDisabled).toHaveBeenCalledWith('acme', 'The receiver returned 503.');
});

test('a replay keeps the order, and retries a webhook that is older than three days', async () => {
  const webhooks = app.get(Webhooks);
  await webhooks.send('acme', [1]);
  await webhooks.send('acme', [2]);
  await drain(app);
  await advanceTime(app, 73 * HOUR);
  await drain(app);
  expect(endpoints.markDisabled).toHaveBeenCalledOnce();

  await webhooks.send('acme', [3]);
  expect(await drain(app)).toEqual([]);

  post.mockReset().mockResolvedValue(204).mockResolvedValueOnce(503);
  await webhooks.replay('acme');
  await drain(app, { delayed: true });
  expect(post.mock.calls.map(([, body]) => body)).toEqual(['[1]', '[1]', '[2]', '[3]']);
});
