import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { onTestFinished } from 'vitest';

export interface ConnectionCounter {
  /** As in a URL: "127.0.0.1:port". */
  readonly host: string;
  readonly connections: number;
}

/** A loopback socket that counts connections and drops each of them. It is closed when the test ends. */
export async function connectionCounter(): Promise<ConnectionCounter> {
  const counter = { host: '', connections: 0 };
  const server = createServer((socket) => {
    counter.connections += 1;
    socket.destroy();
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  onTestFinished(() => void server.close());
  counter.host = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  return counter;
}
