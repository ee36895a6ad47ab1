// @module-tag no-server
import { Test, type TestingModule } from '@nestjs/testing';
import { Queue } from '@kinetis/nestjs-queue';
import { drain, recordQueues, type RecordedQueues } from '@kinetis/nestjs-queue/testing';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { AppModule } from './app.module.js';
import { Mailer } from './mailer.js';
import { publishVideo } from './publish-video.js';
import { Registrations } from './registrations.js';
import { SendWelcome } from './send-welcome.job.js';

let app: TestingModule;
let queues: RecordedQueues;

beforeEach(async () => {
  const builder = Test.createTestingModule({ imports: [AppModule] });
  queues = recordQueues(builder);
  app = await builder.compile();
  app.useLogger(false);
});
afterEach(() => app.close());

test('a registration is pushed once, with its delay and its priority', async () => {
  const registrations = app.get(Registrations);
  expect(await registrations.register('ada@example.com')).toBe(true);
  expect(await registrations.register('ada@example.com')).toBe(false);
  queues
    .pushed(SendWelcome, ({ data }) => data.plan === 'free')
    .pushedOn('mail')
    .with({ delaySeconds: 60, priority: 10, uniqueKey: 'welcome-ada@example.com' })
    .times(1);
});

test('a job that throws is retried after its backoff', async () => {
  app.get(Mailer).refusals = 1;
  await app.get(Registrations).register('ada@example.com');
  await drain(app, { delayed: true });
  expect(app.get(Mailer).sent).toEqual(['ada@example.com (free)']);
});

test('the parent of a flow reads the results of its children', async () => {
  const flow = await publishVideo(app.get(Queue), 5);
  await drain(app);
  expect(await flow.results()).toMatchObject({ publish: 'Video 5: /5.mp4, /5.jpg' });
});
