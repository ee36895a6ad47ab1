// @module-tag no-server
import { Test } from '@nestjs/testing';
import { SpanKind } from '@opentelemetry/api';
import { expect, onTestFinished, test, vi } from 'vitest';
import { Handle, Job, JobDelivery, KinetisQueueModule, provideJobs, sync } from '../../lib/index.js';
import { Queue } from '../../lib/api/index.js';
import { advanceTime, drain, recordQueues } from '../../lib/testing.js';
import { TelemetryFixture } from '../telemetry/support/telemetry-fixture.js';

@Job()
class Add {
  constructor(readonly value: number) {}

  @Handle()
  async handle(delivery: JobDelivery): Promise<number> {
    const results = await delivery.results<Record<string, number>>();
    return Object.values(results).reduce((sum, each) => sum + each, this.value);
  }
}

@Job()
class Notify {
  handle(): void {}
}

async function compile() {
  const fixture = new TelemetryFixture();
  const builder = Test.createTestingModule({
    imports: [
      KinetisQueueModule.forRoot({ connections: { default: sync() }, telemetry: fixture.telemetry() }),
    ],
    providers: provideJobs(Add, Notify),
  });
  const queues = recordQueues(builder);
  const app = await builder.compile();
  app.useLogger(false);
  onTestFinished(() => app.close().then(() => fixture.close()));
  const drained = async (delayed = false) => (await drain(app, { delayed })).map(({ job }) => job);
  return { app, fixture, queues, drained, queue: app.get(Queue) };
}

test('drain() runs a flow to its end, and all its jobs are in one trace', async () => {
  const { fixture, queue, queues, drained } = await compile();
  const flow = await queue.flow(
    { a: new Add(1), b: new Add(2), sum: { job: new Add(4), after: ['a', 'b'], delaySeconds: 60 } },
    { onSuccess: new Notify() },
  );
  expect(await drained()).toEqual(['Add', 'Add']);
  expect(await drained(true)).toEqual(['Add', 'Notify']);
  expect(await flow.results()).toEqual({ a: 1, b: 2, sum: 7 });
  expect(queues.pushed(Notify).jobs).toEqual([new Notify()]);

  const [push, ...others] = fixture.spans.filter(({ kind }) => kind === SpanKind.PRODUCER);
  const runs = fixture.spans.filter(({ kind }) => kind === SpanKind.CONSUMER);
  expect(others).toEqual([]);
  expect(runs.map(({ attributes }) => attributes['kinetis_queue.flow.node'])).toEqual([
    'a',
    'b',
    'sum',
    undefined,
  ]);
  for (const run of runs) {
    expect(run.attributes['kinetis_queue.batch.id']).toBe(flow.id);
    expect(run.spanContext().traceId).toBe(push?.spanContext().traceId);
  }
});

test('drain() runs the callback of an empty batch that was created in a transaction', async () => {
  const { queue, drained } = await compile();
  await queue.batch([], { onSuccess: new Notify(), transaction: {} });
  expect(await drained()).toEqual(['Notify']);
});

test('advanceTime() reaches the deadline of a batch', async () => {
  const { app, queue, drained } = await compile();
  const batch = await queue.batch([], { open: true, deadlineSeconds: 600, onFailure: new Notify() });
  await advanceTime(app, 599);
  expect(await drained()).toEqual([]);
  await advanceTime(app, 1);
  expect(await drained()).toEqual(['Notify']);
  expect(await batch.status()).toMatchObject({ state: 'failed', reason: 'never-sealed' });
});

test('drain() finishes a large batch under fake timers', async () => {
  const { queue, drained } = await compile();
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  await queue.batch(
    Array.from({ length: 30 }, (_, value) => new Add(value)),
    { onSuccess: new Notify() },
  );
  expect((await drained()).slice(30)).toEqual(['Notify']);
});
