// This file is only compiled. It has spies with the types of Jest.
import type { JobInstance, PushableJob, PushEntry, Queue } from '@kinetis/nestjs-queue';

export function spyOn(queue: Queue, mocked: jest.Mocked<Queue>): unknown {
  jest
    .spyOn(queue, 'push')
    .mockImplementation(async (job) => String(job.handle()))
    .mockImplementation(async (job: JobInstance) => String(job.handle()))
    .mockImplementation(async (job: PushableJob) => job.constructor.name)
    .mockResolvedValue('id');
  mocked.pushMany
    .mockImplementation(async (entries: readonly PushEntry[]) => entries.map(() => 'id'))
    .mockImplementation(async (entries: readonly PushEntry<PushableJob>[]) => entries.map(() => null));
  return mocked.push.mock.calls.map(([job]) => job.handle());
}
