import { Test } from '@nestjs/testing';
import { advanceTime, drain, recordQueues } from '@kinetis/nestjs-queue/testing';
import { expect, onTestFinished, test, vi } from 'vitest';
import { Endpoints } from '../src/webhooks/endpoints.js';
import { WebhookClient } from '../src/webhooks/webhook-client.js';
import { Webhooks, WebhooksModule } from '../src/webhooks/webhooks.module.js';

const HOUR = 3_600;

async function start() {
  const endpoint = { url: 'https://receiver.example', secret: 'secret', healthyAt: new Date(0) };
  const markDisabled = vi.fn();
  const post = vi.fn<WebhookClient['post']>().mockResolvedValue(503);
  const builder = Test.createTestingModule({ imports: [WebhooksModule] });
  recordQueues(builder, { limits: { webhooks: { perGroup: { concurrency: 1, ordered: true } } } });
  const endpoints = {
    find: () => endpoint,
    markHealthy: () => (endpoint.healthyAt = new Date()),
    markDisabled,
  };
  builder.overrideProvider(Endpoints).useValue(endpoints).overrideProvider(WebhookClient).useValue({ post });
  const app = await builder.compile();
  app.useLogger(false);
  onTestFinished(() => app.close());
  for (const event of [[1], [2]]) await app.get(Webhooks).send('acme', event);
  const failFor = async (hours: number) => {
    for (let hour = 0; hour < hours; hour += 1) {
      await drain(app);
      await advanceTime(app, HOUR);
    }
  };
  return { app, post, markDisabled, failFor };
}

test('only the first webhook is sent, every hour, until the three days have passed', async () => {
  const { post, markDisabled, failFor } = await start();
  await failFor(72);
  expect(markDisabled).not.toHaveBeenCalled();
  await failFor(24);
  expect(markDisabled).toHaveBeenCalledOnce();
  expect(new Set(post.mock.calls.map(([, body]) => body))).toEqual(new Set(['[1]']));
  expect(post.mock.calls.length).toBeLessThanOrEqual(74);
});

test('a webhook that has waited three days behind a failing one is still retried', async () => {
  const { app, post, markDisabled, failFor } = await start();
  await failFor(71);
  await advanceTime(app, 5 * HOUR);
  post.mockReset().mockResolvedValue(204).mockResolvedValueOnce(204).mockResolvedValueOnce(503);
  await drain(app, { delayed: true });
  expect(post.mock.calls.map(([, body]) => body)).toEqual(['[1]', '[2]', '[2]']);
  expect(markDisabled).not.toHaveBeenCalled();
});
