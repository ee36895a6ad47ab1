// A minimal queue on the SDK, with one receive of ten messages for every ten slots.
import { peer } from '../../peers.mjs';
import { sqsPusher } from './pusher.mjs';

const { DeleteMessageBatchCommand, ReceiveMessageCommand } = peer('@aws-sdk/client-sqs');

export async function open({ client, queueUrl: QueueUrl }) {
  const { sqs, push, pushMany } = sqsPusher(client, QueueUrl);
  const closing = new AbortController();
  return {
    push,
    pushMany,
    async work(concurrency, onJob) {
      const MaxNumberOfMessages = Math.min(10, concurrency);
      const loop = async () => {
        while (!closing.signal.aborted) {
          const receive = new ReceiveMessageCommand({ QueueUrl, MaxNumberOfMessages, WaitTimeSeconds: 5 });
          const { Messages = [] } = await sqs.send(receive);
          for (const { Body } of Messages) onJob(JSON.parse(Body));
          const Entries = Messages.map(({ ReceiptHandle }, id) => ({ Id: String(id), ReceiptHandle }));
          if (Entries.length > 0) await sqs.send(new DeleteMessageBatchCommand({ QueueUrl, Entries }));
        }
      };
      for (let started = 0; started < concurrency; started += 10) loop().catch(() => {});
    },
    async close() {
      closing.abort();
      sqs.destroy();
    },
  };
}
