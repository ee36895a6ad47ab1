import { type BackendFactory, connectQueue, type QueueClient } from '@kinetis/nestjs-queue';
import { connectionsOfEnvironment } from './connections.js';

/** Makes a call that stops for good once a method of the backend has done its work, as it would in a crash. */
export async function interruptAfter(method: string, call: (client: QueueClient) => Promise<unknown>) {
  const connections = connectionsOfEnvironment({});
  let onReached: () => void;
  const reached = new Promise<void>((resolve) => (onReached = resolve));
  const stopping: BackendFactory = async (context) => {
    const backend = await connections.default(context);
    const work = Reflect.get(backend, method).bind(backend);
    Reflect.set(backend, method, async (...args: unknown[]) => {
      await work(...args);
      onReached();
      return new Promise(() => undefined);
    });
    return backend;
  };
  const client = await connectQueue({ ...connections, default: stopping });
  const ended = call(client).then(() => Promise.reject(new Error(`${method}() was not called.`)));
  await Promise.race([reached, ended]).finally(() => client.close());
}
