// @module-tag no-server
import { Test } from '@nestjs/testing';
import { SpanKind, SpanStatusCode } from '@opentelemetry/api';
import { expect, onTestFinished, test } from 'vitest';
import { Queue, QueueSchedules } from '../../lib/api/index.js';
import { Handle, Job, JobDelivery, KinetisQueueModule, memory, provideJobs } from '../../lib/index.js';
import { advanceTime, drain, recordQueues } from '../../lib/testing.js';
import { TelemetryFixture } from './support/telemetry-fixture.js';

@Job({ track: true })
class Export {
  constructor(readonly cancels: boolean) {}

  @Handle()
  async handle(queue: Queue, delivery: JobDelivery): Promise<void> {
    if (this.cancels) await queue.job(delivery.id).cancel();
    delivery.signal.throwIfAborted();
  }
}

async function open() {
  const fixture = new TelemetryFixture();
  const builder = Test.createTestingModule({
    imports: [
      KinetisQueueModule.forRoot({ connections: { default: memory() }, telemetry: fixture.telemetry() }),
    ],
    providers: provideJobs(Export),
  });
  const queues = recordQueues(builder);
  const app = await builder.compile();
  app.useLogger(false);
  onTestFinished(() => app.close().then(() => fixture.close()));
  const deliver = async () => {
    await drain(app);
    const [counted] = await fixture.measured('messaging.client.consumed.messages');
    return {
      span: fixture.spans.find(({ kind }) => kind === SpanKind.CONSUMER),
      counted: counted?.attributes,
    };
  };
  return { app, queues, deliver };
}

test('a cancelled delivery has its own outcome, and is not an error', async () => {
  const { app, deliver } = await open();
  await app.get(Queue).push(new Export(true));
  const { span, counted } = await deliver();

  expect(span?.status.code).toBe(SpanStatusCode.UNSET);
  for (const attributes of [span?.attributes, counted]) {
    expect(attributes).toMatchObject({ 'kinetis_queue.outcome': 'cancelled' });
    expect(attributes).not.toHaveProperty(['error.type']);
  }
});

test('the span of a scheduled job names its schedule and due time, but the metrics do not', async () => {
  const { app, queues, deliver } = await open();
  await (await app.resolve(QueueSchedules)).upsert('tenant-7', { everySeconds: 60, job: new Export(false) });
  await advanceTime(app, 90);
  const { span, counted } = await deliver();

  expect(span?.attributes).toMatchObject({
    'kinetis_queue.schedule.name': 'tenant-7',
    'kinetis_queue.schedule.due_time': queues.pushes[0]?.scheduledAt?.toISOString(),
  });
  expect(counted).toMatchObject({ 'kinetis_queue.outcome': 'succeeded' });
  expect(Object.values(counted ?? {})).not.toContain('tenant-7');
});
