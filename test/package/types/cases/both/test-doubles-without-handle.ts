// Test doubles and wrappers that also accept jobs without handle().
import {
  type Batch,
  type BatchEntry,
  type DefinedJob,
  defineJob,
  type FlowEntry,
  type FlowOptions,
  type FoundJob,
  type JobClass,
  type JobInstance,
  type JobResult,
  type JobSteps,
  type PushableJob,
  type PushEntry,
  type PushOptions,
  type PushResult,
  Queue,
  type QueueSchedules,
  type ScheduleOptions,
} from '@kinetis/nestjs-queue';
import { expect, type Mocked, vi } from 'vitest';

declare const queue: Queue, mocked: Mocked<Queue>, batch: Batch, schedules: QueueSchedules, steps: JobSteps;
class Ship extends defineJob<{ order: number }>('ship') {}
const ship = new Ship({ order: 1 });

vi.spyOn(queue, 'push').mockImplementation((job: PushableJob) => queue.push(job));
vi.spyOn(queue, 'pushMany').mockImplementation((entries: readonly PushEntry<PushableJob>[]) =>
  queue.pushMany(entries),
);
vi.spyOn(queue, 'flow').mockImplementation(
  (jobs: Record<string, FlowEntry<string, PushableJob>>, options?: FlowOptions<PushableJob>) =>
    queue.flow(jobs, options),
);
vi.spyOn(queue, 'job').mockImplementation((id: string, type?: JobClass<PushableJob>) => queue.job(id, type));
vi.spyOn(batch, 'add').mockImplementation((entries: readonly BatchEntry<PushableJob>[]) =>
  batch.add(entries),
);
vi.spyOn(schedules, 'upsert').mockImplementation((name: string, options: ScheduleOptions<PushableJob>) =>
  schedules.upsert(name, options),
);

export function assertCalls(): void {
  expect(mocked.push).toHaveBeenCalledWith<Parameters<Queue['push']>>(ship, { priority: 1 });
  expect(mocked.chain).toHaveBeenCalledWith<Parameters<Queue['chain']>>([ship, { job: ship }]);
}
export const graph: Parameters<Queue['flow']> = [{ ship }, { onFinish: ship }];
export const orders: number[] = mocked.push.mock.calls.map(([job]) => (job as Ship).data.order);
export const lists: Ship[][] = mocked.pushMany.mock.calls.map(([entries]) => entries as Ship[]);
// @ts-expect-error the result of a spy is still checked
mocked.push.mockResolvedValue(1);

export const fake: Pick<Queue, 'chain'> = {
  chain: async (entries) => entries.map((entry) => String(entry instanceof Ship && entry.data.order)),
};

export class AuditedQueue extends Queue {
  override push<J extends JobInstance | DefinedJob | { uniqueKey(): unknown }, const O extends PushOptions>(
    job: J | PushableJob,
    options?: O,
  ): Promise<PushResult<J, O>> {
    return super.push(job, options);
  }

  override chain(entries: readonly PushEntry<PushableJob>[]) {
    return super.chain(entries);
  }
}

export const find = <J extends JobInstance>(type: JobClass<J>): Promise<FoundJob<JobResult<J>> | null> =>
  queue.find('key', type);
export const resultOf = <R>(type: JobClass<{ handle(): Promise<R> }>): Promise<R> =>
  queue.job('id', type).result();
export const child = <R>(job: { handle(): Promise<R> }): Promise<R> => steps.job('child', job);
