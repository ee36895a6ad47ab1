// sqs-consumer with one consumer of ten messages for every ten slots. It only consumes, so the SDK pushes.
import { esmPeer } from '../../peers.mjs';
import { sqsPusher } from './pusher.mjs';

const { Consumer } = await esmPeer('sqs-consumer');

export async function open({ client, queueUrl }) {
  const { sqs, push, pushMany } = sqsPusher(client, queueUrl);
  const consumers = [];
  return {
    push,
    pushMany,
    async work(concurrency, onJob) {
      for (let started = 0; started < concurrency; started += 10) {
        const batchSize = Math.min(10, concurrency);
        const consumer = Consumer.create({
          queueUrl,
          sqs,
          batchSize,
          waitTimeSeconds: 20,
          handleMessageBatch: async (messages) => {
            await Promise.all(messages.map(({ Body }) => onJob(JSON.parse(Body))));
            return messages;
          },
        });
        consumer.on('error', () => {});
        consumer.start();
        consumers.push(consumer);
      }
    },
    async close() {
      for (const consumer of consumers) consumer.stop({ abort: true });
      sqs.destroy();
    },
  };
}
