import {
  Global,
  Inject,
  Injectable,
  Logger,
  Module,
  type OnModuleDestroy,
  type OnModuleInit,
} from '@nestjs/common';
import { ContextIdFactory, ModuleRef, ModulesContainer } from '@nestjs/core';
import { EventEmitter2 } from '@nestjs/event-emitter';
import type { Queue } from '../../api/index.js';
import { QueueConfigurationException } from '../../contract/index.js';
import { checkPeer, type Peer } from '../../internal/peer.js';
import {
  generatorError,
  hasObservable,
  isGenerator,
  type JobDefinition,
  notSubscribed,
} from '../../jobs/index.js';
import { isStatic, moduleRefOf } from '../../jobs/scope/index.js';
import { QueueApplication } from '../../module/queue-application.js';
import { getQueueToken } from '../../module/queue-token.js';
import { setDistance, FARTHEST, isWorkerProcess } from '../../module/worker/shutdown-order.js';
import { EMITTED, errorText } from '../../queue/index.js';
import {
  discoverQueuedListeners,
  EVENT_SUBSCRIBER,
  checkListeners,
  type QueuedListener,
} from '../discover-queued-listeners.js';
import { callListener, QueuedEvent } from '../listener-job.js';

const EVENT_EMITTER: Peer = {
  name: '@nestjs/event-emitter',
  supported: '^2 || ^3 || ^12',
  neededBy: 'KinetisQueueListenersModule',
  Exception: QueueConfigurationException,
};

/** Handles one event for one listener. If it rejects, so does `emitAsync()`. */
type Dispatch = (name: string, values: readonly unknown[]) => Promise<unknown>;

/** Subscribes the queued listeners in `onModuleInit`, so that they receive what other providers emit in their hooks. */
@Injectable()
class EventSubscriber implements OnModuleInit, OnModuleDestroy {
  readonly #moduleRef: ModuleRef;
  readonly #modules: ModulesContainer;
  readonly #logger = new Logger('QueuedListeners');
  readonly #pushes = new Set<Promise<unknown>>();

  // The tokens are explicit, so that the class works without decorator metadata.
  constructor(@Inject(ModuleRef) moduleRef: ModuleRef, @Inject(ModulesContainer) modules: ModulesContainer) {
    checkPeer(EVENT_EMITTER);
    // Nest 10 does not initialize global modules first.
    setDistance(moduleRef, KinetisQueueListenersModule, FARTHEST);
    this.#moduleRef = moduleRef;
    this.#modules = modules;
  }

  onModuleInit(): void {
    const listeners = discoverQueuedListeners(this.#modules);
    if (listeners.length === 0) return;
    const hasQueue = this.#isProvided(QueueApplication);
    // Requests in flight may emit after this module was destroyed. So may other modules on Nest 10, which destroys it first.
    if (hasQueue)
      this.#moduleRef.get(QueueApplication, { strict: false }).beforeClose = () => this.onModuleDestroy();
    // Otherwise KinetisQueueModule logs them.
    if (!hasQueue) for (const warning of checkListeners(this.#modules)) this.#logger.warn(warning);
    if (!this.#isProvided(EventEmitter2)) return this.#reportMissingEmitter();
    const queued = listeners.filter(({ definition }) => definition !== null).map(({ id }) => id);
    if (!hasQueue && queued.length > 0) {
      this.#logger.log(
        `KinetisQueueModule is not imported, so these listeners run inside emit(): ${queued.join(', ')}.`,
      );
    }
    const emitter = this.#moduleRef.get(EventEmitter2, { strict: false });
    for (const listener of listeners)
      this.#subscribe(emitter, listener, hasQueue ? listener.definition : null);
  }

  /**
   * Waits for the pushes that `emit()` started, which nothing else awaits. This module is global, so it is destroyed after
   * all others. Like Nest, it does not wait for inline listeners.
   */
  async onModuleDestroy(): Promise<void> {
    while (this.#pushes.size > 0) await Promise.all(this.#pushes);
  }

  /** `job` is null if the listener runs inline. */
  #subscribe(emitter: EventEmitter2, listener: QueuedListener, job: JobDefinition | null): void {
    const dispatch = job === null ? this.#caller(listener) : this.#pusher(listener, job);
    const onEvent = (...values: unknown[]): Promise<unknown> => {
      // The next event overwrites the name, so it is read before anything else runs.
      const name: unknown = Reflect.get(emitter, 'event');
      const dispatched = dispatch(name as string, values);
      // `emit()` drops the promise, and an unhandled rejection would end the process. So would a logger that throws.
      const handled = dispatched
        .catch((error: unknown) => this.#reportFailure(listener, job === null, name, error))
        .catch(() => undefined);
      if (job !== null) {
        this.#pushes.add(handled);
        void handled.finally(() => this.#pushes.delete(handled));
      }
      return dispatched;
    };
    // oxlint-disable-next-line typescript/no-misused-promises -- emitAsync() awaits it, and a rejection is handled above
    emitter.on(listener.event as string | string[], onEvent);
  }

  #pusher(
    { settings: { delaySeconds, transaction } }: QueuedListener,
    { connection, target }: JobDefinition,
  ): Dispatch {
    let queue: Queue | undefined;
    return async (name, values) => {
      queue ??= this.#moduleRef.get<Queue>(getQueueToken(connection ?? undefined), { strict: false });
      // Nothing is awaited first, so a value that changes after `emit()` is pushed as it was.
      const job = new target(name, ...values);
      EMITTED.add(job);
      return queue.push(job, { delaySeconds, transaction });
    };
  }

  #caller(listener: QueuedListener): Dispatch {
    let hasWarned = false;
    return async (name, values) => {
      const provider = await this.#providerFor(listener, values);
      const result = await callListener(provider, listener, values, new QueuedEvent(name, null));
      if (isGenerator(result)) throw generatorError(`Listener ${listener.id}`);
      if (hasObservable(result) && !hasWarned) {
        hasWarned = true;
        this.#logger.warn(notSubscribed(`Listener ${listener.id}`));
      }
      return result;
    };
  }

  /** As with `@OnEvent()`, a request-scoped provider is created for each event, with the event's values as REQUEST. */
  async #providerFor({ wrapper, host }: QueuedListener, values: readonly unknown[]): Promise<object> {
    if (isStatic(wrapper)) return (await wrapper.instance) as object;
    const request: unknown = values.length > 1 ? values : values[0];
    const contextId = ContextIdFactory.getByRequest({ payload: request });
    this.#moduleRef.registerRequestByContextId(request, contextId);
    return moduleRefOf(host).resolve<object>(wrapper.token, contextId, { strict: true });
  }

  /** It logs after `emitAsync()` too, which rejects with only the first of several failures. */
  #reportFailure({ id }: QueuedListener, isInline: boolean, name: unknown, error: unknown): void {
    const event = typeof name === 'string' ? `the event "${name}"` : 'an event';
    const problem = isInline
      ? `Listener ${id} failed on ${event}`
      : `The push for listener ${id} failed on ${event}`;
    const { message, stack } = errorText(error);
    this.#logger.error(`${problem}. ${message}`, stack);
  }

  /** This is normal in a worker, which may only run the jobs that other processes push. */
  #reportMissingEmitter(): void {
    this.#logger[isWorkerProcess(this.#modules) ? 'debug' : 'warn'](
      'This application has no EventEmitter2, so its queued listeners receive no events from this process. Import ' +
        'EventEmitterModule.forRoot() if the process emits events.',
    );
  }

  #isProvided(token: Function): boolean {
    return [...this.#modules.values()].some(({ providers }) => providers.has(token));
  }
}

/**
 * Subscribes the `@OnQueuedEvent()` methods to the application's EventEmitter2. Import it once, with
 * `EventEmitterModule.forRoot()` and `KinetisQueueModule`. Without `KinetisQueueModule`, the listeners run inside `emit()`.
 *
 * @publicApi
 */
@Global()
@Module({ providers: [{ provide: EVENT_SUBSCRIBER, useClass: EventSubscriber }] })
export class KinetisQueueListenersModule {}
