// It must compile as it is, and with our classes in place of "bullmq".
import { BullModule, Processor as NestProcessor, WorkerHost } from '@nestjs/bullmq';
import {
  type AdvancedOptions,
  type BackoffStrategy,
  type BulkJobOptions,
  type ConnectionOptions,
  type DefaultJobOptions,
  DelayedError,
  Job,
  type JobSchedulerJson,
  type JobsOptions,
  type JobState,
  type JobType,
  type Metrics,
  MetricsTime,
  type MinimalJob,
  type Processor,
  Queue,
  QueueEvents,
  type QueueOptions,
  type RepeatOptions,
  UnrecoverableError,
  Worker,
  type WorkerListener,
  type WorkerOptions,
} from 'bullmq';
import { BullMQOtel } from 'bullmq-otel';
import { Redis } from 'ioredis';
import { memory } from '@kinetis/nestjs-queue';
import { useKinetisQueue } from '@kinetis/nestjs-queue/bullmq';

interface Mail {
  to: string;
}

const connection: ConnectionOptions = {
  host: 'localhost',
  maxRetriesPerRequest: null,
  retryStrategy: (times: number) => times,
};
const defaultJobOptions: DefaultJobOptions = {
  backoff: { type: 'mine' },
  removeOnFail: { age: 1, count: 2 },
};
const options: QueueOptions = { connection, prefix: 'shop', defaultJobOptions, telemetry: new BullMQOtel() };
const opts: JobsOptions & BulkJobOptions = {
  jobId: 'a',
  telemetry: { omitContext: true },
  delay: 1,
  priority: 1,
  deduplication: { id: 'a', ttl: 1 },
};
const repeat: RepeatOptions = { pattern: '* * * * *', tz: 'UTC', limit: 1, startDate: new Date() };
const backoffStrategy: BackoffStrategy = (made: number, _type?: string, _error?: Error, job?: MinimalJob) =>
  made + job?.data.n;
const working: WorkerOptions = {
  connection: new Redis(),
  limiter: { max: 1, duration: 1 },
  settings: { backoffStrategy } satisfies AdvancedOptions,
  metrics: { maxDataPoints: MetricsTime.ONE_WEEK * 2 },
};

const processor: Processor<Mail, number, 'send'> = async (job, token, signal) => {
  if (signal?.aborted) throw new UnrecoverableError('stop');
  await job.updateProgress({ lines: await job.log(job.data.to) });
  await job.moveToDelayed(job.timestamp + job.delay + (job.opts.attempts ?? job.attemptsMade), token);
  throw new DelayedError();
};

const queue = new Queue<Mail, number, 'send'>('mail', options);
const worker = new Worker('mail', processor, working);
const events = new QueueEvents('mail', {
  connection: { port: process.env['PORT'], retryStrategy: (times) => times },
});
const onFailed: WorkerListener['failed'] = (job, error) => [job?.failedReason.length, error.message];
worker
  .on('completed', (job, result) => job.data.to.repeat(result))
  .once('failed', onFailed)
  .off('failed', onFailed);
events
  .on('completed', ({ jobId, returnvalue }) => jobId + returnvalue)
  .on('failed', ({ failedReason }) => failedReason.length);
worker.concurrency += 1;

const added: Job<Mail, number> = await queue.add('send', { to: 'ada' }, opts);
// @ts-expect-error The name is checked.
await queue.add('other', { to: 'ada' });
// @ts-expect-error The data is checked.
await new Queue<Job<Mail>>('mail').addBulk([{ name: 'send', data: { to: 1 } }]);

const types: JobType[] = ['wait', 'failed'];
export const untyped: [Queue, Worker, Job] = [
  new Queue<Mail>('mail'),
  new Worker<Mail>('mail', async () => 1, working),
  added,
];
export const jobs: (Job<Mail> | undefined)[] = [
  await queue.getJob('a'),
  await Job.fromId<Mail>(queue, 'a'),
  ...(await queue.getJobs(types, 0, 1, true)),
  ...(await queue.getFailed()),
  await queue.upsertJobScheduler('send', repeat, { data: added.toJSON().data, opts: defaultJobOptions }),
];
export const numbers: number[] = [
  await added.waitUntilFinished(events, 1),
  await queue.remove('a'),
  await queue.setGlobalRateLimit(1, 1),
  (await queue.clean(0, 0, 'wait')).length,
  (await queue.getJobCounts(...types)).failed,
];
export const metrics: Metrics = await queue.getMetrics('failed', 0, 1);
export const workers: string[] = (await queue.getWorkers()).map(({ rawname }) => rawname);
export const state: JobState | 'unknown' = await added.getState();
export const schedulers: JobSchedulerJson<Mail>[] = await queue.getJobSchedulers();
export const calls: Promise<void>[] = [
  added.retry('failed'),
  added.promote(),
  added.changeDelay(1),
  added.remove(),
  queue.drain(true),
  queue.retryJobs({ count: 1 }),
  queue.obliterate({ force: true }),
  worker.run(),
  worker.pause(true),
  worker.close(true),
  events.waitUntilReady(),
];

useKinetisQueue(BullModule);
BullModule.forRoot({ connection: memory() });
BullModule.forRoot(options);

@NestProcessor('mail', { concurrency: 2 })
export class MailProcessor extends WorkerHost {
  async process(job: Job<Mail>): Promise<string> {
    return job.data.to;
  }
}
