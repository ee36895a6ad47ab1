// The jobs differ only in their options. Their data names the tasks to run, and holds the arguments of those.
import { defineJob, JobDelivery, OnJobFailed, Queue } from '@kinetis/nestjs-queue';
import { note } from './notes.mjs';
import * as tasks from './tasks.mjs';

function jobWith(name, options) {
  class TaskJob extends defineJob(name, {
    track: true,
    maxAttempts: 1,
    inject: [JobDelivery, Queue],
    ...options,
  }) {
    async handle(delivery, queue) {
      note('started', { id: delivery.id });
      const context = { delivery, pushJob: () => queue.push(new Plain({ tasks: ['nothing'] })) };
      let result;
      for (const task of this.data.tasks) {
        const run = () => Reflect.get(tasks, task)(this.data, context);
        result = await (options.steps ? delivery.steps.run(task, run) : run());
      }
      return result;
    }

    failed(error, { id }) {
      note('failed', {
        id,
        name: error.name,
        message: error.message,
        code: error.code,
        status: error.response?.status,
      });
    }
  }
  OnJobFailed({ inject: [JobDelivery] })(TaskJob.prototype, 'failed');
  return TaskJob;
}

export const Plain = jobWith('plain', {});
export const WithSteps = jobWith('with-steps', { steps: true });
export const Isolated = jobWith('isolated', { isolated: true });
export const WithMemoryLimit = jobWith('with-memory-limit', { isolated: { maxMemoryMb: 400 } });
// Two browsers must be able to start within this time.
export const WithTimeout = jobWith('with-timeout', { isolated: true, timeoutSeconds: 15 });
