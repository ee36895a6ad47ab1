// Ways in which programs wrap Queue.
import {
  type JobClass,
  type JobInstance,
  type JobResult,
  type PushEntry,
  type PushOptions,
  type PushResult,
  Queue,
} from '@kinetis/nestjs-queue';

declare const queue: Queue;

export const push = <J extends JobInstance>(job: J): Promise<PushResult<J, {}>> => queue.push(job);
export const pushForId = <J extends JobInstance>(job: J): Promise<string> => queue.push(job);
export const pushLater = <J extends JobInstance>(job: J): Promise<PushResult<J, { delaySeconds: number }>> =>
  queue.push(job, { delaySeconds: 1 });

export class AuditedQueue extends Queue {
  override push<J extends JobInstance, const O extends PushOptions = Record<never, never>>(
    job: J,
    options?: O,
  ): Promise<PushResult<J, O>> {
    return super.push(job, options);
  }

  override pushMany(entries: readonly PushEntry[]) {
    return super.pushMany(entries);
  }

  override job<J extends JobInstance = JobInstance>(id: string, jobClass?: JobClass<J>) {
    return super.job(id, jobClass);
  }
}

export const typedFake: Pick<Queue, 'push' | 'pushMany'> = {
  push: (job: JobInstance) => queue.push(job) as never,
  pushMany: (entries: readonly PushEntry[]) => queue.pushMany(entries),
};
export const inferredFake: Pick<Queue, 'job'> = { job: (id) => queue.job(id) as never };

export const resultOf = <J extends JobInstance>(id: string, type: JobClass<J>): Promise<JobResult<J>> =>
  queue.job(id, type).result();
export const pushWith = <J extends JobInstance, O extends PushOptions>(
  job: J,
  options: O,
): Promise<PushResult<J, O>> => queue.push(job, options);
