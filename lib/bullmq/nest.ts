import type { DynamicModule, Type } from '@nestjs/common';
import { type DiscoveryService, MetadataScanner } from '@nestjs/core';
import { QueueConfigurationException } from '../contract/index.js';
import { FlowProducer } from './classes/flow-producer.js';
import { QueueEvents } from './classes/queue-events.js';
import { Queue } from './classes/queue.js';
import { Worker } from './classes/worker.js';
import type { QueueBaseOptions } from './connection/connection.js';

const ORIGINAL = Symbol.for('kinetis-queue.registerWorkers');

interface BullModuleClass {
  queueClass: Type;
  workerClass: Type;
  flowProducerClass: Type;
  registerQueue(): DynamicModule;
}

/** The provider of `@nestjs/bullmq` that creates workers and listeners. It has no setting for the class of the latter. */
interface Explorer {
  readonly discoveryService: DiscoveryService;
  getQueueOptions(token: string, name: string): QueueBaseOptions;
  registerWorkers(): void;
  [ORIGINAL]?: () => void;
  registerQueueEventListeners(): void;
}

const TOKEN_PREFIX = 'BullQueue_';

/**
 * Makes `@nestjs/bullmq` use these classes. Call it before any module that has `BullModule.registerQueue()` is imported.
 *
 * @publicApi
 */
export function useKinetisQueue(bullModule: BullModuleClass): void {
  const explorer = (bullModule.registerQueue().imports ?? [])
    .flatMap((imported) => (imported as DynamicModule).providers ?? [])
    .map((provider) => (provider as Type).prototype as Explorer | undefined)
    .find((prototype) => prototype?.registerQueueEventListeners !== undefined);
  if (explorer === undefined)
    throw new QueueConfigurationException(
      'useKinetisQueue(): pass the BullModule of @nestjs/bullmq 10, 11 or 12.',
    );
  Object.assign(bullModule, { queueClass: Queue, workerClass: Worker, flowProducerClass: FlowProducer });
  // After a reload of this package, the earlier check must go, because it would refuse the new classes.
  const registerWorkers = (explorer[ORIGINAL] ??= explorer.registerWorkers);
  explorer.registerQueueEventListeners = registerListeners;
  explorer.registerWorkers = function (this: Explorer): void {
    assertOwnQueues(this);
    registerWorkers.call(this);
  };
}

/** `registerQueue()` picks its class when it is called. The jobs of such a queue would never reach our workers. */
function assertOwnQueues({ discoveryService }: Explorer): void {
  for (const { token, instance } of discoveryService.getProviders()) {
    if (typeof token !== 'string' || !token.startsWith(TOKEN_PREFIX) || instance instanceof Queue) continue;
    // A test may have replaced the queue with a mock.
    if (typeof instance?.qualifiedName !== 'string') continue;
    throw new QueueConfigurationException(
      `The queue "${instance.name}" still uses BullMQ, because it was registered before useKinetisQueue() was called. ` +
        'Move that call to a file of its own, and import that file before your modules.',
    );
  }
}

function registerListeners(this: Explorer): void {
  for (const provider of this.discoveryService.getProviders()) {
    const { instance } = provider;
    const type: unknown = instance?.constructor;
    const listener =
      typeof type === 'function' && Reflect.getMetadata('bullmq:queue_events_listener_metadata', type);
    if (!listener) continue;
    if (!provider.isDependencyTreeStatic())
      throw new QueueConfigurationException(
        `${provider.name} listens for queue events, so it must not be request-scoped.`,
      );
    const { queueName, queueEventsOptions } = listener;
    const { connection, prefix } = this.getQueueOptions(TOKEN_PREFIX + queueName, queueName);
    const events = new QueueEvents(queueName, {
      connection,
      prefix,
      ...queueEventsOptions,
    });
    Reflect.set(instance, '_queueEvents', events);
    for (const method of new MetadataScanner().getAllMethodNames(Object.getPrototypeOf(instance))) {
      const marked = Reflect.getMetadata('bullmq:queue_events_metadata', instance[method]);
      if (marked) events.addListener(marked.eventName, instance[method].bind(instance));
    }
  }
}
