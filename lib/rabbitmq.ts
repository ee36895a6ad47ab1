export { rabbitmq } from './backends/rabbitmq/rabbitmq.js';
export type {
  DelayStrategy,
  QueueType,
  RabbitMqOptions,
  TopologyOptions,
} from './backends/rabbitmq/rabbitmq.options.js';
