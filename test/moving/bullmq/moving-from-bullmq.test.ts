import { Test, type TestingModule } from '@nestjs/testing';
import { Queue } from '@kinetis/nestjs-queue';
import { drain, recordQueues, type RecordedQueues } from '@kinetis/nestjs-queue/testing';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { AppModule } from './app.module.js';
import { MailBridge, type OldJob } from './mail.bridge.js';
import { Mailer } from './mailer.js';
import { MailWatch } from './mail-watch.js';
import { Articles, Publishing } from './publish-article.js';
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

const oldJob: OldJob = {
  id: '7',
  name: 'welcome',
  data: { email: 'ada@example.com', plan: 'paid' },
  timestamp: Date.now() - 60_000,
  attemptsMade: 1,
  opts: { attempts: 3 },
};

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

test('a job that throws is retried after its backoff and emits its success', async () => {
  app.get(Mailer).refusals = 1;
  await app.get(Registrations).register('ada@example.com');
  await drain(app, { delayed: true });
  expect(app.get(Mailer).sent).toEqual(['ada@example.com (free)']);
  expect(app.get(MailWatch).lines).toEqual(['welcome ran in attempt 2']);
});

test('a job that never succeeds emits one permanent failure', async () => {
  app.get(Mailer).refusals = 3;
  await app.get(Registrations).register('ada@example.com');
  await drain(app, { delayed: true });
  expect(app.get(Mailer).sent).toEqual([]);
  expect(app.get(MailWatch).lines).toEqual(['welcome failed: exhausted']);
});

test('the parent of a flow reads the results of its children', async () => {
  const flow = await publishVideo(app.get(Queue), 5);
  await drain(app);
  expect(await flow.results()).toMatchObject({ publish: 'Video 5: /5.mp4, /5.jpg' });
});

test('a chain runs in order', async () => {
  await app.get(Publishing).publish(5);
  await drain(app, { delayed: true });
  expect(app.get(Articles).steps).toEqual(['rendered 5', 'announced 5']);
});

test('the bridge pushes a job once, with its remaining attempts', async () => {
  const bridge = app.get(MailBridge);
  await bridge.process(oldJob);
  await bridge.process(oldJob);
  queues
    .pushed(SendWelcome, { args: { data: { email: 'ada@example.com', plan: 'paid' } } })
    .with({ maxAttempts: 2, metadata: { bullmqId: '7' } })
    .times(1);
  await drain(app, { delayed: true });
  expect(app.get(Mailer).sent).toEqual(['ada@example.com (paid)']);
});

test('a delayed job that was promoted keeps its remaining delay', async () => {
  await app.get(MailBridge).process({ ...oldJob, opts: { attempts: 3, delay: 3_600_000 } });
  queues.pushed(SendWelcome).with((_, { delaySeconds }) => delaySeconds > 0 && delaySeconds <= 3_540);
});

test('the bridge rejects an unknown job name, so that BullMQ keeps the job', async () => {
  await expect(app.get(MailBridge).process({ ...oldJob, name: 'other' })).rejects.toThrow('"other"');
  queues.notPushed(SendWelcome);
});
