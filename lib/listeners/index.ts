export { KinetisQueueListenersModule } from './emitter/listeners.module.js';
export { OnQueuedEvent } from './on-queued-event.decorator.js';
export { QueuedEvent } from './listener-job.js';
export type { EventClass, EventName, EventValueType, QueuedEventOptions } from './queued-event-options.js';
