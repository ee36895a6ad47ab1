import { onTestFinished } from 'vitest';
import { FlowProducer, Queue, QueueEvents, Worker } from '../../../lib/bullmq.js';
import { type Interceptor, memoryServers, wrap } from '../../support/feature-fixture.js';

/** Returns a function that starts a process. All processes share one server. */
export async function openServer() {
  const { jobs } = await memoryServers({ stateStore: true });
  return (intercept?: Interceptor) => {
    const stateStore = () => wrap(jobs.stateStore(), {}, intercept, 'state.');
    const options = { connection: () => wrap(jobs, { stateStore, close: async () => undefined }, intercept) };
    const opened = (each) => (onTestFinished(() => void each.close(true)), each.on('error', () => undefined));
    return {
      ...options,
      queue: () => opened(new Queue('mail', options)),
      flows: () => opened(new FlowProducer(options)),
      events: () => opened(new QueueEvents('mail', options)),
      worker: (processor, more = {}) => opened(new Worker('mail', processor, { ...options, ...more })),
    };
  };
}
