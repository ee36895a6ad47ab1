// @module-tag no-server
import { once } from 'node:events';
import { createServer } from 'node:http';
import { expect, onTestFinished, test } from 'vitest';
import { sqsSettings } from '../../../lib/backends/sqs/sqs.options.js';
import { Transport } from '../../../lib/backends/sqs/transport.js';

test('a request does not wait for the long polls of sixty workers', async () => {
  const server = createServer((request, response) => {
    if (!request.headers['x-amz-target'].endsWith('ReceiveMessage')) response.end('{}');
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const endpoint = `http://127.0.0.1:${server.address().port}`;
  const credentials = { accessKeyId: 'test', secretAccessKey: 'test' };
  const transport = new Transport(sqsSettings({ endpoint, region: 'eu-west-1', credentials }));
  onTestFinished(() => {
    server.close().closeAllConnections();
    return transport.close();
  });
  const lookUp = () => transport.send('GetQueueUrl', { QueueName: 'a' });
  await lookUp();
  for (let count = 0; count < 60; count += 1)
    transport.send('ReceiveMessage', { QueueUrl: `${endpoint}/a` }, 20_000).catch(() => undefined);
  await expect(lookUp()).resolves.toBeDefined();
});
