import type { ConnectionOptions } from '../connection/connection.js';
import { QueueBase } from './queue-base.js';

/**
 * BullMQ's `RedisConnection`, as far as health checks use it: `client`, `close()`, and the events `ready` and `error`.
 *
 * @publicApi
 */
export class RedisConnection extends QueueBase<{ ready: () => void; error: (error: Error) => void }> {
  constructor(connection: ConnectionOptions = {}, _options?: unknown) {
    super('redis-connection', { connection });
    this.waitUntilReady().then(
      () => this.emit('ready'),
      (error: unknown) => {
        if (!this.closing) this.emitAsError(error);
      },
    );
  }
}
