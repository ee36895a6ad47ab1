// Runs the SQS emulator in a child process, with a new queue for each measurement.
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { peer } from '../peers.mjs';

const { SQSClient, CreateQueueCommand } = peer('@aws-sdk/client-sqs');

export async function openTestbed() {
  const emulator = fork(fileURLToPath(new URL('sqs-emulator.mjs', import.meta.url)));
  const [{ port }] = await once(emulator, 'message');
  const endpoint = `http://127.0.0.1:${port}`;
  const client = { endpoint, region: 'us-east-1', credentials: { accessKeyId: 'x', secretAccessKey: 'x' } };
  const sqs = new SQSClient(client);
  let measurements = 0;
  return {
    settings: 'fauxqs 1.9.2, an emulator of SQS, in a process of its own',
    async fresh() {
      measurements += 1;
      const prefix = `measurement${measurements}-`;
      const { QueueUrl } = await sqs.send(new CreateQueueCommand({ QueueName: `${prefix}default` }));
      return {
        client,
        queueUrl: QueueUrl,
        ours: { name: 'sqs', options: { ...client, queuePrefix: prefix } },
      };
    },
    async close() {
      sqs.destroy();
      // Ctrl-C in a terminal may have stopped the emulator already.
      if (emulator.exitCode !== null || emulator.signalCode !== null) return;
      emulator.kill('SIGKILL');
      await once(emulator, 'exit');
    },
  };
}
