import { type BackendFactory, withFeatures, withIdentity } from '../../contract/index.js';
import { bindMembers } from '../../internal/bind-members.js';
import { importAmqpLib } from './connection.js';
import { RabbitMqBackend } from './rabbitmq.backend.js';
import { type RabbitMqOptions, rabbitMqSettings, rabbitMqWarnings } from './rabbitmq.options.js';

/**
 * Stores jobs in durable RabbitMQ queues, classic or quorum, and waits for the broker to confirm each publish. It needs
 * the amqplib package. For server versions, see docs/backends/choosing.md#supported-versions.
 *
 * Throws `QueueConfigurationException` for an invalid option. The returned factory rejects with
 * `QueueUnavailableException` if amqplib is not installed.
 *
 * @publicApi
 */
export function rabbitmq(options: RabbitMqOptions = {}): BackendFactory {
  const settings = rabbitMqSettings(options);
  const factory: BackendFactory = async (context) => {
    for (const warning of rabbitMqWarnings(options, settings)) context.warn(warning);
    await importAmqpLib();
    const connectionName = settings.connectionName ?? `kinetis ${context.connection}`;
    const backend = bindMembers(
      new RabbitMqBackend({ ...settings, connectionName }, (message) => context.warn(message)),
    );
    return withFeatures(backend, options);
  };
  return withIdentity(factory, { driver: 'rabbitmq', options, settings });
}
