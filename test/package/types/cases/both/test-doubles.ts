// Test doubles that expect every job to have handle().
import type {
  Batch,
  BatchEntry,
  FlowEntry,
  FlowOptions,
  JobClass,
  JobInstance,
  PushEntry,
  PushOptions,
  Queue,
  QueueSchedules,
  ScheduleOptions,
} from '@kinetis/nestjs-queue';
import { type Mocked, vi } from 'vitest';

declare const queue: Queue, mocked: Mocked<Queue>, batch: Batch, schedules: QueueSchedules;
declare class Mail {
  readonly to: string;
  handle(): void;
}
const pushed: JobInstance[] = [];

vi.spyOn(queue, 'push')
  .mockImplementation(async (job: JobInstance, _options?: PushOptions) => String(job.handle()))
  .mockImplementation(async (job) => String(job.handle()))
  .mockResolvedValue('id');
vi.spyOn(queue, 'pushMany')
  .mockImplementation(async (entries: readonly PushEntry[]) => entries.map(() => 'id'))
  .mockImplementation(async (entries) =>
    entries.map((entry) => String(('job' in entry ? entry.job : entry).handle())),
  )
  .mockResolvedValue(['id', null]);
vi.spyOn(queue, 'chain').mockImplementation((entries: readonly PushEntry[]) => queue.chain(entries));
vi.spyOn(queue, 'flow').mockImplementation((jobs: Record<string, FlowEntry>, options?: FlowOptions) =>
  queue.flow(jobs, options),
);
vi.spyOn(queue, 'job').mockImplementation((id: string, type?: JobClass) => queue.job(id, type));
vi.spyOn(batch, 'add').mockImplementation((entries: readonly BatchEntry[]) => batch.add(entries));
vi.spyOn(schedules, 'upsert').mockImplementation((name: string, options: ScheduleOptions) =>
  schedules.upsert(name, options),
);

export const jobs: JobInstance[] = mocked.push.mock.calls.map(([job]) => job);
export const lists: (readonly PushEntry[])[] = mocked.pushMany.mock.calls.map(([entries]) => entries);
export const run = (job: Parameters<Queue['push']>[0]): unknown => job.handle();
export const forward = (...given: Parameters<Queue['push']>): Promise<string | null> => queue.push(...given);

export const fake: Pick<Queue, 'push' | 'pushMany' | 'chain' | 'job'> = {
  push(job, options) {
    pushed.push(job);
    job.handle();
    return queue.push(job, options);
  },
  pushMany(entries) {
    pushed.push(...entries.map((entry) => ('job' in entry ? entry.job : entry)));
    return queue.pushMany(entries);
  },
  chain: async (entries) => entries.map((entry) => (entry instanceof Mail ? entry.to : 'id')),
  job: (id, type) => queue.job(id, type),
};
export const stub: Pick<Queue, 'push'> = { push: async () => 'id' };
export const fakeSchedules: Pick<QueueSchedules, 'upsert'> = {
  upsert(name, options) {
    if (!(options.job instanceof Mail)) options.job.handle();
    return schedules.upsert(name, options);
  },
};
