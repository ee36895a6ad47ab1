import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import type { ConfirmChannel } from 'amqplib';
import type { HistoryWriter } from '../history/history-writer.js';
import { jobIdIn } from './sent-settlements.js';

/**
 * Records each job that this worker publishes to RabbitMQ. The backend replaces a redelivered message with a copy before the
 * worker gets it, so only the client library shows that.
 */
export function noteCopies(history: HistoryWriter): void {
  const require = createRequire(import.meta.url);
  // amqplib does not export its classes.
  const model = require(join(dirname(require.resolve('amqplib')), 'lib/channel_model.js')) as {
    ConfirmChannel: { prototype: ConfirmChannel };
  };
  const { prototype } = model.ConfirmChannel;
  const { publish } = prototype;
  prototype.publish = function (exchange, routingKey, content, ...rest) {
    const id = jobIdIn(content);
    if (id !== undefined) history.write({ kind: 'copied', id });
    return publish.call(this, exchange, routingKey, content, ...rest);
  };
}
