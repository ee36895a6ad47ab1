// This file is only compiled. Its declarations can be emitted only if the package exports each type that they name.
import type { JobClass, JobInstance, JobSteps, Queue } from '@kinetis/nestjs-queue';

export function wrap(queue: Queue, steps: JobSteps) {
  return {
    push: queue.push.bind(queue),
    pushMany: queue.pushMany.bind(queue),
    flow: queue.flow.bind(queue),
    job: queue.job.bind(queue),
    run: steps.run.bind(steps),
    result: <J extends JobInstance>(id: string, type: JobClass<J>) => queue.job(id, type).result(),
  };
}
