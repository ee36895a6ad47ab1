import type { Agent } from 'node:http';
import type { Socket } from 'node:net';
import type { SQSClient } from '@aws-sdk/client-sqs';
import { FreezeWatch } from '../../internal/freeze.js';

/** Closes the keep-alive sockets that have been through a freeze. HTTP has no way to ping one of them. */
export class KeptSockets {
  readonly #watch = new FreezeWatch();
  /** Those that carry a request are closed when it has ended. */
  readonly #frozen = new Set<Socket>();
  /** An application's client may have been through a freeze before the first request of the queue. */
  #freezes = -1;

  /** Call just before a request is handed to the HTTP client. */
  dropFrozen(client: SQSClient): void {
    const freezes = this.#watch.count();
    if (freezes === this.#freezes && this.#frozen.size === 0) return;
    const idle = socketsOf(client, 'freeSockets');
    if (freezes !== this.#freezes) {
      this.#freezes = freezes;
      for (const socket of [...idle, ...socketsOf(client, 'sockets')]) this.#frozen.add(socket);
    }
    for (const socket of idle) if (this.#frozen.has(socket)) socket.destroy();
    for (const socket of this.#frozen) if (socket.destroyed) this.#frozen.delete(socket);
  }

  close(): void {
    this.#watch.close();
  }
}

/** Each idle worker holds a socket for its long poll. With the SDK's limit of 50, pushes would wait for those polls. */
export function liftSocketLimit(client: SQSClient): void {
  for (const agent of agentsOf(client)) agent.maxSockets = Infinity;
}

function socketsOf(client: SQSClient, pool: 'freeSockets' | 'sockets'): Socket[] {
  return agentsOf(client).flatMap((agent) =>
    Object.values(agent[pool] ?? {}).flatMap((sockets) => sockets ?? []),
  );
}

/** Finds none before the first request, or if the client has another request handler than the SDK's default one. */
function agentsOf(client: SQSClient): Agent[] {
  const handler = Object(client.config?.requestHandler);
  // Old versions of the SDK lack the method.
  const { httpAgent, httpsAgent } = Object(handler.httpHandlerConfigs?.() ?? handler.config);
  return [httpAgent, httpsAgent].filter(Boolean);
}
