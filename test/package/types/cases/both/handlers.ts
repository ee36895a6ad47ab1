import {
  defineJob,
  Job,
  type JobClass,
  type JobDelivery,
  type JobEntry,
  JobHandler,
  type JobInstance,
  type JobResult,
  OnJobFailed,
  provideJobs,
  provideSchedules,
  type PushableJob,
  type PushEntry,
  type Queue,
  type QueueSchedules,
  type ScheduleOptions,
  type TrackedJob,
} from '@kinetis/nestjs-queue';
import { type RecordedQueues, runJob } from '@kinetis/nestjs-queue/testing';
import * as v from 'valibot';

declare const queue: Queue;
declare const schedules: QueueSchedules;
declare const queues: RecordedQueues;

class Welcome extends defineJob<{ email: string }, number>('welcome', {
  sensitive: ['email'],
  group: (job) => job.data.email,
  backoff: (attempt, _error, job) => attempt * job.data.email.length,
}) {}
class Cleanup extends defineJob('cleanup') {}
const schema = v.object({ id: v.number(), note: v.optional(v.string(), '') });
class Checked extends defineJob('checked', { schema, sensitive: ['note'], group: (job) => job.data.id }) {}
class Counted extends defineJob<typeof schema, number>('counted', { schema }) {}
@Job()
class Follow {
  constructor(readonly handle: string) {}
}

const job = new Welcome({ email: 'a' });
const entries: PushEntry<PushableJob>[] = [job, new Follow('ada'), { job, delaySeconds: 1 }];
export const accepted: unknown[] = [
  queue.push(new Cleanup()),
  queue.push(new Checked({ id: 1 })),
  queue.push(new Follow('ada')),
  queue.pushMany(entries),
  queue.chain(entries),
  queue.batch([job, { chain: entries }], { onFinish: new Cleanup() }),
  queue.batch('id').add([job]),
  queue.flow({ first: job, second: { job, after: ['first'] } }, { onSuccess: job }),
  schedules.upsert('a', { everySeconds: 1, job }),
  provideSchedules({ name: 'a', everySeconds: 1, job: () => job }),
  provideJobs(Welcome, Follow),
  runJob({ get: () => null }, job),
  queues
    .pushed(Welcome, { args: { data: { email: 'a' } } })
    .with(job)
    .with(({ data }) => data.email === 'a'),
  queues.pushedOn('mail').with(job).with(new Follow('ada')),
  queues.chained([job, Cleanup, new Follow('ada')]),
];
export const results: Promise<number>[] = [
  queue.job('id', Welcome).result(),
  queue.job('id', Counted).result(),
  queue.find('key', Welcome).then((found) => found!.result()),
];

// @ts-expect-error the result is a number
export const text: Promise<string> = queue.job('id', Welcome).result();
// @ts-expect-error the email is a string
void new Welcome({ email: 1 });
// @ts-expect-error the data is missing
void new Welcome();
// @ts-expect-error the job has no data
void new Cleanup({ id: 1 });
// @ts-expect-error the schema needs a number
void new Checked({ id: '1' });
// @ts-expect-error data is not a job
void queue.push({ email: 'a' });
// @ts-expect-error a list is not a job
void queue.push([job]);
// @ts-expect-error a promise is not a job
void queue.push(Promise.resolve(job));
// @ts-expect-error delaySeconds is a number
void queue.pushMany(['1'].map((delaySeconds) => ({ job, delaySeconds })));
// @ts-expect-error no option is called delay
void queue.pushMany([{ job, delay: 1 }]);
// @ts-expect-error the data has no such field
defineJob<{ token: string }>('a', { sensitive: ['tokn'] });
// @ts-expect-error the schema has no such field
defineJob('a', { schema, sensitive: ['tokn'] });
// @ts-expect-error no option is called retries
defineJob('a', { retries: 1 });
// @ts-expect-error the schema describes other data
defineJob<{ id: string }>('a', { schema });
// @ts-expect-error the schema rejects its own output
defineJob('a', { schema: v.pipe(v.string(), v.transform(Number)) });

export class Matching {
  @JobHandler(Welcome)
  async welcome(_job: Welcome, _delivery: JobDelivery): Promise<number> {
    return 1;
  }

  @JobHandler(Cleanup)
  protected cleanup(): void {}

  @JobHandler([Checked, Follow])
  several(_job: Checked | Follow, _delivery?: JobDelivery): void {}

  @JobHandler(Checked, { chunk: { size: 10 } })
  async chunk(_jobs: Checked[], _deliveries: JobDelivery[]): Promise<(Error | void)[] | void> {}

  @JobHandler(Welcome, { chunk: { size: 10, waitSeconds: 0 } })
  results(_jobs: readonly Welcome[]): (Error | number)[] {
    return [];
  }

  @OnJobFailed(Welcome)
  alert(_job: Welcome, _error: Error, _delivery: JobDelivery): void {}
}

export class Mismatched {
  // @ts-expect-error the method takes another job
  @JobHandler(Checked)
  other(_job: Welcome): void {}

  // @ts-expect-error the method needs more data than the job has
  @JobHandler(Checked)
  more(_job: Checked & { data: { extra: string } }): void {}

  // @ts-expect-error the method takes only one of the jobs
  @JobHandler([Checked, Follow])
  some(_job: Checked): void {}

  // @ts-expect-error the result is a number
  @JobHandler(Welcome)
  async result(_job: Welcome): Promise<void> {}

  // @ts-expect-error providers are injected into the constructor
  @JobHandler(Checked)
  provider(_job: Checked, _queue: Queue): void {}

  // @ts-expect-error there is no third argument
  @JobHandler(Checked)
  third(_job: Checked, _delivery: JobDelivery, _queue: Queue): void {}

  // @ts-expect-error only a chunk is a list
  @JobHandler(Checked)
  list(_jobs: Checked[]): void {}

  // @ts-expect-error a chunk is a list
  @JobHandler(Checked, { chunk: { size: 10 } })
  one(_job: Checked): void {}

  // @ts-expect-error a chunk returns nothing or a list
  @JobHandler(Checked, { chunk: { size: 10 } })
  count(jobs: Checked[]): number {
    return jobs.length;
  }

  // @ts-expect-error each result is a number
  @JobHandler(Welcome, { chunk: { size: 10 } })
  texts(_jobs: Welcome[]): string[] {
    return [];
  }

  // @ts-expect-error the job comes first
  @OnJobFailed(Welcome)
  alert(_error: Error): void {}
}

// Without a type argument, these types take any job.
export const anyJob: [PushEntry, JobEntry, ScheduleOptions, JobClass] = [
  job,
  { job },
  { everySeconds: 60, job },
  Welcome,
];
export const tracked = <J extends JobInstance>(type: JobClass<J>): TrackedJob<JobResult<J>> =>
  queue.job('id', type);
