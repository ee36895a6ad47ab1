// @module-tag no-server
import { Test } from '@nestjs/testing';
import { expect, it, onTestFinished } from 'vitest';
import {
  Handle,
  Job,
  JobDelivery,
  KinetisQueueModule,
  memory,
  provideJobs,
  type QueueTelemetry,
} from '../../../lib/index.js';
import { Queue } from '../../../lib/api/index.js';
import { advanceTime, drain, recordQueues } from '../../../lib/testing.js';

@Job()
class Reindex {
  constructor(readonly revision: number) {}

  @Handle()
  handle({ metadata }: JobDelivery): object {
    return { revision: this.revision, ...metadata };
  }
}

const debounce = { key: 'doc', seconds: 5 };

async function boot({
  records = true,
  telemetry = {} as QueueTelemetry,
  providers = provideJobs(Reindex),
} = {}) {
  const builder = Test.createTestingModule({
    imports: [
      KinetisQueueModule.forRoot({ connections: { default: memory({ stateStore: true }) }, telemetry }),
    ],
    providers,
  });
  const recorded = records ? recordQueues(builder) : null;
  const app = await (await builder.compile()).init();
  onTestFinished(() => app.close());
  return { app, recorded, queue: app.get(Queue) };
}

it('records a debounced job when advanceTime() ends its wait, also in a producer without the job', async () => {
  const { app, recorded, queue } = await boot({ providers: [] });
  await queue.push(new Reindex(1), { debounce });
  expect(await advanceTime(app, 2)).toEqual([]);
  const id = await queue.push(new Reindex(2), { debounce });
  expect(await advanceTime(app, 4.9)).toEqual([]);
  recorded?.notPushed(Reindex);
  expect(await advanceTime(app, 0.1)).toEqual([id]);
  recorded
    ?.pushed(Reindex)
    .times(1)
    .with((job) => job.revision === 2);
});

it.each([true, false])(
  'drains a debounced job only with `delayed`, in order of due time (recorded: %s)',
  async (records) => {
    const { app, queue } = await boot({ records });
    const late = await queue.push(new Reindex(3), { delaySeconds: 60 });
    const debounced = await queue.push(new Reindex(2), { debounce });
    const early = await queue.push(new Reindex(1), { delaySeconds: 3 });
    expect(await drain(app)).toEqual([]);
    expect((await drain(app, { delayed: true })).map(({ id }) => id)).toEqual([early, debounced, late]);
  },
);

it('continues the trace of the last push in the handler', async () => {
  const ended: unknown[] = [];
  const telemetry: QueueTelemetry = {
    startPush: () => ({
      carrier: { traceparent: `push ${ended.length + 1}` },
      end: (error, outcomes) => void ended.push(error ?? outcomes?.[0]?.status),
    }),
  };
  const { app, queue } = await boot({ telemetry });
  await queue.push(new Reindex(1), { debounce });
  const id = await queue.push(new Reindex(2), { debounce });
  await drain(app, { delayed: true });
  expect(await queue.job(id).result()).toEqual({ revision: 2, traceparent: 'push 2' });
  expect(ended).toEqual(['applied', 'duplicate']);
});
