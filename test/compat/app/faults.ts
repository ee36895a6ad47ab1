// Causes faults in a client: a second copy of a message, as a broker makes when it loses an ack, and a crash during a call.
import {
  type BackendFactory,
  connectQueue,
  type NewJob,
  type QueueBackend,
  type QueueClient,
} from '@kinetis/nestjs-queue';
import { connectionsOfEnvironment } from './connections.js';

async function withBackend<T>(use: (backend: QueueBackend, client: QueueClient) => Promise<T>): Promise<T> {
  const connections = connectionsOfEnvironment();
  let backend!: QueueBackend;
  const capturing: BackendFactory = async (context) => (backend = await connections.default(context));
  const client = await connectQueue({ ...connections, default: capturing });
  return use(backend, client).finally(() => client.close());
}

/** Sends a signal to a parked job, and returns the messages that wake the job. */
export function signalAndCopyMessages(id: string, name: string): Promise<NewJob[]> {
  return withBackend(async (backend, client) => {
    const stored: NewJob[] = [];
    const store = backend.store.bind(backend);
    // A commit would bypass `store()`.
    Reflect.set(backend, 'commit', undefined);
    backend.store = (messages, options) => {
      stored.push(...messages);
      return store(messages, options);
    };
    await client.queue.job(id).signal(name, null);
    return stored;
  });
}

export function storeMessages(messages: readonly NewJob[]) {
  return withBackend((backend) => backend.store(messages));
}

/** Makes a call that stops for good once a method of the backend has done its work, as it would in a crash. */
export function interruptAfter(method: string, call: (client: QueueClient) => Promise<unknown>) {
  return withBackend((backend, client) => {
    const work = Reflect.get(backend, method).bind(backend);
    return new Promise<void>((resolve, reject) => {
      Reflect.set(backend, method, async (...args: unknown[]) => {
        await work(...args);
        resolve();
        return new Promise(() => undefined);
      });
      call(client).then(() => reject(new Error(`${method}() was not called.`)), reject);
    });
  });
}
