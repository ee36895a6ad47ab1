import {
  BullModule,
  InjectFlowProducer,
  InjectQueue,
  OnQueueEvent,
  OnWorkerEvent,
  Processor,
  QueueEventsHost,
  QueueEventsListener,
  WorkerHost,
} from '@nestjs/bullmq';
import { Injectable, type ModuleMetadata } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { type FlowProducer, type Job, type Queue, UnrecoverableError } from 'bullmq';
import { beforeEach, expect, onTestFinished, test } from 'vitest';
import * as ours from '../../lib/bullmq.js';
import {
  defineJob,
  JobHandler,
  KinetisQueueModule,
  memory,
  Queue as NativeQueue,
  QueueWorkers,
} from '../../lib/index.js';
import { waitFor } from '../support/eventually.js';
import { deleteKeys, plainClient, redisTestUrl } from '../support/redis/servers.js';
import { isTested } from '../support/servers.js';
import { switchNestForTest } from './support/nest-switch.js';
import { newPrefix, useSite } from './support/program.js';
import { openTelemetry } from './support/tracing-scenarios.js';

const seen: unknown[] = [];
const heard: unknown[] = [];
const sqlite = useSite('sqlite');
beforeEach(() => void (seen.length = heard.length = 0));

@Injectable()
class Mailer {
  constructor(@InjectQueue('{mail}') readonly queue: Queue) {}
}

@Processor('{mail}', { concurrency: 1 })
class MailProcessor extends WorkerHost {
  async process(job: Job): Promise<string> {
    if (job.name === 'bounce') throw new UnrecoverableError('no such address');
    return `sent to ${job.data.to}`;
  }

  @OnWorkerEvent('completed')
  completed(job: Job, result: string): void {
    seen.push([job.name, result]);
  }

  @OnWorkerEvent('failed')
  failed(job: Job, error: Error): void {
    seen.push([job.attemptsMade, job.opts.attempts, error.message]);
  }
}

@QueueEventsListener('{mail}')
class MailEvents extends QueueEventsHost {
  @OnQueueEvent('completed')
  completed({ returnvalue }: { returnvalue: string }): void {
    heard.push(returnvalue);
  }
}

async function compile(options: object, { imports = [], providers = [] }: ModuleMetadata = {}) {
  const app = await Test.createTestingModule({
    imports: [
      BullModule.forRootAsync({
        useFactory: () => ({ ...options, defaultJobOptions: { attempts: 3 } }) as never,
      }),
      BullModule.registerQueue({ name: '{mail}' }),
      ...imports,
    ],
    providers: [Mailer, MailProcessor, MailEvents, ...providers],
  }).compile();
  onTestFinished(() => app.close().catch(() => undefined));
  return app;
}

async function expectMail(options: object): Promise<void> {
  const app = await (await compile(options)).init();
  await app.get(MailEvents).queueEvents.waitUntilReady();
  await app.get(Mailer).queue.add('bounce', {});
  await app.get(Mailer).queue.add('welcome', { to: 'ada' });
  await waitFor('the events', () => heard.length > 0 && seen.length > 1);
  expect([seen, heard]).toEqual([
    [
      [1, 3, 'no such address'],
      ['welcome', 'sent to ada'],
    ],
    ['sent to ada'],
  ]);
  await app.close();
}

test.runIf(isTested('redis'))(
  'the application runs on BullMQ, and does not boot after a late switch',
  async () => {
    const [options, client] = [
      { connection: { url: redisTestUrl().href }, prefix: newPrefix() },
      plainClient(),
    ];
    onTestFinished(() => deleteKeys(client, options.prefix).finally(() => client.disconnect()));
    await expectMail(options);
    const late = await compile(options);
    switchNestForTest();
    await expect(late.init()).rejects.toThrow('useKinetisQueue()');
    await late.get(Mailer).queue.waitUntilReady();
    await late.get(Mailer).queue.close();
  },
);

test('the same application runs on our classes', { tags: ['no-server'] }, async () => {
  switchNestForTest();
  await expectMail({ connection: memory(), forceDisconnectOnShutdown: true });
});

test(
  'the telemetry of BullModule links each processor to its producer',
  { tags: ['no-server'] },
  async () => {
    switchNestForTest();
    const { sdk, telemetry, paths } = openTelemetry();
    onTestFinished(() => sdk.close());
    await expectMail({ connection: memory(), telemetry });
    expect(paths()).toContain('add {mail}.welcome > process {mail}');
  },
);

test.for([
  ['registerFlowProducer', {}],
  ['registerFlowProducerAsync', { useFactory: () => ({}) }],
] as const)(
  '%s() provides a producer whose trees reach the processors',
  { tags: ['no-server'] },
  async ([register, options]) => {
    @Injectable()
    class Campaigns {
      constructor(@InjectFlowProducer('campaigns') readonly flows: FlowProducer) {}
    }
    switchNestForTest();
    const imports = [BullModule[register]({ name: 'campaigns', ...options })];
    const app = await (await compile({ connection: memory() }, { imports, providers: [Campaigns] })).init();
    const mail = (to: string) => ({ name: 'welcome', queueName: '{mail}', data: { to } });
    const { job } = await app.get(Campaigns).flows.add({ ...mail('ada'), children: [mail('bob')] });
    expect(await job.waitUntilFinished(app.get(MailEvents).queueEvents)).toBe('sent to ada');
    expect(Object.values(await job.getChildrenValues())).toEqual(['sent to bob']);
    await app.close();
  },
);

test(
  'a waiting job goes to the native handler of its name, and the others to the processor',
  { tags: ['no-server'] },
  async () => {
    class Welcome extends defineJob<{ to: string }>('welcome', { queue: '_mail_' }) {}
    @Injectable()
    class Greeter {
      @JobHandler(Welcome)
      greet({ data }: Welcome): string {
        return `native ${data.to}`;
      }
    }
    switchNestForTest();
    const { connection } = sqlite;
    const app = await compile(
      { connection },
      {
        imports: [KinetisQueueModule.forRoot({ connections: { default: connection }, worker: {} })],
        providers: [ours.NativeHandlers, Greeter],
      },
    );
    await app.get(Mailer).queue.addBulk(['digest', 'welcome'].map((name) => ({ name, data: { to: 'ada' } })));
    await app.init();
    await app.get(MailEvents).queueEvents.waitUntilReady();
    await app.get(NativeQueue).push(new Welcome({ to: 'bob' }));
    await waitFor('three jobs', () => heard.length === 3);
    expect(heard.toSorted()).toEqual(['native ada', 'native bob', 'sent to ada']);
    expect(seen).toEqual([['digest', 'sent to ada']]);
    expect(app.get(QueueWorkers).list()[0].queues).toEqual([]);
  },
);
