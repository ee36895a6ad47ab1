import { option } from '../../module/configuration/option.js';
import { WORKER_OPTIONS } from '../../module/configuration/worker-options.js';

/** The queue that jobs are looked for in by their ids. */
export const FAILED_QUEUE_OPTION = {
  queue: option({
    flag: 'queue',
    takes: 'name',
    summary: 'The queue that the jobs belong to. Required on RabbitMQ.',
    expected: WORKER_OPTIONS.connection.expected,
    otherwise: 'all queues',
    schema: WORKER_OPTIONS.connection.schema,
  }),
} as const;
