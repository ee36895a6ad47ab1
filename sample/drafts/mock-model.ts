import { once } from 'node:events';
import { createServer, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { setTimeout } from 'node:timers/promises';

const REPLY = 'This text comes from a mock. It arrives word by word, as the reply of a real model does.';

/** Returns its URL. The first request about "busy" gets a 429, and the first reply about "flaky" breaks off. */
export async function startMockModel(): Promise<string> {
  const seen = new Set<string>();
  async function reply(body: string, response: ServerResponse): Promise<void> {
    const isFirst = !seen.has(body);
    seen.add(body);
    if (isFirst && body.includes('busy')) return void response.writeHead(429, { 'retry-after': '3' }).end();

    const send = (chunk: object) => response.write(`data: ${JSON.stringify(chunk)}\n\n`);
    response.writeHead(200, { 'content-type': 'text/event-stream' });
    for (const [index, content] of REPLY.split(/(?= )/).entries()) {
      if (isFirst && body.includes('flaky') && index === 10) return void response.destroy();
      send({ choices: [{ delta: { content } }] });
      await setTimeout(100);
    }
    send({ choices: [], usage: { total_tokens: 60 } });
    response.end('data: [DONE]\n\n');
  }
  const server = createServer((request, response) => {
    text(request)
      .then((body) => reply(body, response))
      .catch(() => response.destroy());
  });
  await once(server.listen(0, '127.0.0.1').unref(), 'listening');
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}
