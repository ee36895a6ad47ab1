// @module-tag no-server
import { Injectable, type Provider, Scope } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { expect, onTestFinished, test } from 'vitest';
import {
  connectQueue,
  defineJob,
  Handle,
  Job,
  type JobDelivery,
  JobHandler,
  JobSteps,
  KinetisQueueModule,
  OnJobFailed,
  provideJobs,
  Queue,
  StepFailedException,
  sync,
} from '../../../lib/index.js';
import { advanceTime, drain, recordQueues, runJob } from '../../../lib/testing.js';
import { TelemetryFixture } from '../../telemetry/support/telemetry-fixture.js';
import { DAY, throwing } from './support.js';

const seen: unknown[] = [];

@Injectable({ scope: Scope.REQUEST })
class Billing {
  [Symbol.dispose](): void {
    seen.push('disposed');
  }
}

@Injectable()
class Around {
  async use(_: JobDelivery, next: () => Promise<unknown>): Promise<void> {
    await next().then(() => seen.push('resolved'));
  }
}

class Invoice extends defineJob<string, string>('invoice', { steps: true }) {}

@Injectable()
class Invoices {
  @JobHandler(Invoice)
  send({ data }: Invoice, { steps }: JobDelivery): Promise<string> {
    return steps.run('send', data === 'none' ? throwing(new Error('No plan.')) : () => `sent ${data}`);
  }
}

@Job({ steps: true })
class Onboard {
  @Handle()
  async handle(steps: JobSteps, _billing: Billing): Promise<string> {
    await steps.run('open', () => 1, { undo: () => seen.push('undone') });
    await steps.sleep('trial', { seconds: 14 * DAY });
    const reply = await steps.waitFor<string>('plan', { timeoutSeconds: DAY });
    return steps.job('invoice', new Invoice(reply?.data ?? 'none'));
  }

  @OnJobFailed()
  failed(error: unknown): void {
    seen.push(error);
  }
}

async function compile(...providers: Provider[]) {
  seen.length = 0;
  const telemetry = new TelemetryFixture();
  const builder = Test.createTestingModule({
    imports: [
      KinetisQueueModule.forRoot({
        connections: { default: sync() },
        middleware: [Around],
        telemetry: telemetry.telemetry(),
      }),
    ],
    providers: [Billing, Around, Invoices, ...provideJobs(Onboard), ...providers],
  });
  onTestFinished(() => telemetry.close());
  const queues = recordQueues(builder);
  const app = await builder.compile();
  app.useLogger(false);
  await app.init();
  onTestFinished(() => app.close());
  const queue = app.get(Queue);
  return { app, queues, telemetry, job: queue.job(await queue.push(new Onboard()), Onboard) };
}

test('the test helpers pass 14 days and a signal, and each step is one span', async () => {
  const { app, job, queues, telemetry } = await compile();
  expect(await drain(app)).toMatchObject([{ outcome: 'deferred', delaySeconds: 14 * DAY }]);
  expect(seen).toEqual(['resolved', 'disposed']);
  await advanceTime(app, 14 * DAY);
  await job.signal('plan', 'pro');
  await drain(app);
  expect(await job.result()).toBe('sent pro');
  queues.pushed(Onboard).times(1);
  const spans = telemetry.spans.filter(({ name }) => name.startsWith('step'));
  expect(spans.map(({ attributes }) => attributes['kinetis_queue.step.name'])).toEqual([
    'open',
    'trial',
    'plan',
    'send',
    'invoice',
  ]);
  expect([new Set(telemetry.spans.map((span) => span.spanContext().traceId)).size, telemetry.open]).toEqual([
    1,
    [],
  ]);
});

test('drain() skips a sleep but no timeout, and the failure method runs once, after the undos', async () => {
  const { app, job } = await compile();
  await drain(app, { delayed: true });
  expect((await job.steps())?.waitingFor).toMatchObject([{ name: 'plan' }]);
  await advanceTime(app, DAY);
  await drain(app);
  expect(seen.filter((each) => each !== 'resolved' && each !== 'disposed')).toEqual([
    'undone',
    expect.any(StepFailedException),
  ]);
});

test('runJob() runs until the first wait', async () => {
  const { app } = await compile();
  expect(await runJob(app, new Invoice('pro'))).toMatchObject({
    outcome: 'acked',
    status: { result: 'sent pro' },
  });
  expect(await runJob(app, new Onboard())).toMatchObject({ outcome: 'deferred' });
});

test('JobSteps without the option, chunks and sync() are rejected early', async () => {
  @Job()
  class Forgetful {
    @Handle()
    handle(_steps: JobSteps): void {}
  }
  await expect(compile(...provideJobs(Forgetful))).rejects.toMatchObject({
    code: 'UNRESOLVABLE_JOB_PARAMETER',
  });
  const client = await connectQueue(sync(), { logger: false });
  onTestFinished(() => client.close());
  expect(() => client.handle(Invoice, () => undefined, { chunk: { size: 2 } })).toThrow(
    expect.objectContaining({ code: 'JOB_DECLARATION' }),
  );
  await expect(client.queue.push(new Invoice(''))).rejects.toMatchObject({ code: 'QUEUE_CONFIGURATION' });
});
