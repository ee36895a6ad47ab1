// The queue of each measurement is deleted before the next, on the broker of KINETIS_TEST_RABBITMQ_URL or of this machine.
import { queueNames } from '../libraries.mjs';
import { peer } from '../peers.mjs';

const amqp = peer('amqplib');
const url = process.env.KINETIS_TEST_RABBITMQ_URL ?? 'amqp://guest:guest@127.0.0.1:5672';

export async function openTestbed() {
  const connection = await amqp.connect(url);
  const { version } = connection.connection.serverProperties;
  const prefix = `kinetis-test-bench-${process.pid}`;
  const { hostname, port } = new URL(url);
  let measurements = 0;
  let queues = [];
  const removeLast = async () => {
    const channel = await connection.createChannel();
    channel.on('error', () => {});
    // The queues that our backend declares, and the queue of the other libraries.
    for (const name of ['', ...queues.flatMap((queue) => [queue, `${queue}.dead`])]) {
      await channel.deleteQueue(`${prefix}-${measurements}${name}`).catch(() => {});
    }
    await channel.close().catch(() => {});
  };
  return {
    settings: `RabbitMQ ${version} (durable classic queues, confirms, no priorities)`,
    address: { protocol: 'amqp', host: hostname, port: Number(port || 5672) },
    async fresh({ options }) {
      await removeLast();
      queues = queueNames(options?.queues);
      measurements += 1;
      const name = `${prefix}-${measurements}`;
      // No priority levels, because they slow RabbitMQ down and the other libraries use none.
      return {
        url,
        queue: name,
        ours: { name: 'rabbitmq', options: { url, queuePrefix: name, maxPriority: 0 } },
      };
    },
    async close() {
      await removeLast();
      await connection.close();
    },
  };
}
