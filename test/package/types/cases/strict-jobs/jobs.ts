import {
  defineJob,
  Job,
  JobHandler,
  type JobInstance,
  type JobSteps,
  provideJobs,
  provideSchedules,
  type Queue,
  type QueueClient,
  type QueueSchedules,
} from '@kinetis/nestjs-queue';
import { type RecordedQueues, runJob } from '@kinetis/nestjs-queue/testing';

declare module '@kinetis/nestjs-queue' {
  interface QueueTypes {
    strictJobs: true;
    otherJobs: Listed | Keyed;
  }
}

@Job()
class Handled {
  handle(): void {}
}
class Defined extends defineJob<{ id: number }, number>('defined') {}
@Job({ group: (job: Listed) => job.line })
class Listed {
  constructor(readonly line: number) {}
}
@Job()
class Keyed {
  constructor(readonly key: string) {}

  uniqueKey(): string {
    return this.key;
  }
}
class Service {
  @JobHandler([Listed, Keyed])
  run(_job: Listed | Keyed): void {}
}

declare const queue: Queue,
  client: QueueClient,
  schedules: QueueSchedules,
  steps: JobSteps,
  queues: RecordedQueues;
declare const job: Handled | Defined | Listed | Keyed;
declare const service: Service,
  dto: { id: number },
  response: { data: { id: number } },
  entity: { uniqueKey(): string };

export const accepted: unknown[] = [
  queue.push(job),
  queue.pushMany([job]),
  queue.pushMany([{ job, priority: 1 }]),
  queue.chain([job]),
  queue.batch([{ chain: [job] }]),
  queue.batch([], { onFinish: job }),
  queue.batch('id').add([job]),
  queue.flow({ first: job }),
  queue.flow({}, { onSuccess: job }),
  schedules.upsert('a', { everySeconds: 1, job }),
  provideSchedules({ name: 'a', everySeconds: 1, job: () => job }),
  steps.job('child', job),
  runJob({ get: () => null }, job),
  queues.chained([job]),
  provideJobs(Listed),
  queue.job('id', Listed),
  queue.find('key', Listed),
  queues.pushed(Listed),
  client.handle(Listed, () => undefined),
];
export const id: Promise<string> = queue.push(new Listed(1));
export const result: Promise<number> = queue.job('id', Defined).result();
export const spy: (...given: Parameters<Queue['push']>) => unknown = (pushed: JobInstance) => pushed.handle();
// @ts-expect-error a listed job can be a duplicate
export const keyedId: Promise<string> = queue.push(new Keyed('a'));

// @ts-expect-error an empty object is not a job
void queue.push({});
// @ts-expect-error a DTO is not a job
void queue.push(dto);
// @ts-expect-error an object with data is not a job
void queue.push(response);
// @ts-expect-error an object with uniqueKey() is not a job
void queue.push(entity);
// @ts-expect-error an entry is not a job
void queue.push({ job });

// @ts-expect-error a service is not a job
void queue.push(service);
// @ts-expect-error a service is not a job
void queue.pushMany([service]);
// @ts-expect-error a service is not a job
void queue.pushMany([{ job: service, priority: 1 }]);
// @ts-expect-error a service is not a job
void queue.chain([service]);
// @ts-expect-error a service is not a job
void queue.batch([{ chain: [service] }]);
// @ts-expect-error a service is not a job
void queue.batch([], { onFinish: service });
// @ts-expect-error a service is not a job
void queue.batch('id').add([service]);
// @ts-expect-error a service is not a job
void queue.flow({ first: service });
// @ts-expect-error a service is not a job
void queue.flow({}, { onSuccess: service });
// @ts-expect-error a service is not a job
void schedules.upsert('a', { everySeconds: 1, job: service });
// @ts-expect-error a service is not a job
void provideSchedules({ name: 'a', everySeconds: 1, job: () => service });
// @ts-expect-error a service is not a job
void steps.job('child', service);
// @ts-expect-error a service is not a job
void runJob({ get: () => null }, service);
// @ts-expect-error a service is not a job
void queues.chained([service]);
// @ts-expect-error a service is not a job
void provideJobs(Service);
// @ts-expect-error a service is not a job
void queue.job('id', Service);
// @ts-expect-error a service is not a job
void queue.find('key', Service);
// @ts-expect-error a service is not a job
void queues.pushed(Service);
// @ts-expect-error a service is not a job
void client.handle(Service, () => undefined);
