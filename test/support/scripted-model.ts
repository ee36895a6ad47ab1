import { on, once } from 'node:events';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { json } from 'node:stream/consumers';
import { onTestFinished } from 'vitest';

/** One request to the model, which stays open until the test responds. */
export class ModelCall {
  constructor(
    readonly prompt: string,
    readonly response: ServerResponse,
  ) {}

  send(...pieces: string[]): this {
    for (const content of pieces) this.#write({ choices: [{ delta: { content } }] });
    return this;
  }

  finish(tokens = 10): void {
    this.#write({ choices: [], usage: { total_tokens: tokens } });
    this.response.end('data: [DONE]\n\n');
  }

  #write(chunk: object): void {
    this.response.write(`data: ${JSON.stringify(chunk)}\n\n`);
  }
}

/** A local mock of a streaming chat completions API, for the current test. */
export class ScriptedModel {
  private constructor(
    readonly url: string,
    private readonly requests: AsyncIterator<unknown[]>,
  ) {}

  static async start(): Promise<ScriptedModel> {
    const server = createServer().listen(0, '127.0.0.1');
    onTestFinished(() => server.close().closeAllConnections());
    await once(server, 'listening');
    return new ScriptedModel(
      `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
      on(server, 'request'),
    );
  }

  async nextCall(): Promise<ModelCall> {
    const [request, response] = (await this.requests.next()).value as [IncomingMessage, ServerResponse];
    const { messages } = (await json(request)) as { messages: [{ content: string }] };
    return new ModelCall(messages[0].content, response);
  }
}
