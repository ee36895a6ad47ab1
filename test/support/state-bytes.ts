import { vi } from 'vitest';
import type { QueueConnection } from '../../lib/queue/index.js';

/** Adds up the size of what a connection reads from its state store and writes to it from now on, apart from commits. */
export function countBytes(connection: QueueConnection): { readonly bytes: number } {
  const client = connection.state('A test');
  const counter = { bytes: 0 };
  for (const method of ['read', 'write'] as const) {
    const send = client[method].bind(client);
    vi.spyOn(client, method).mockImplementation(async (...args) => {
      const reply = await send(...args);
      counter.bytes += JSON.stringify([args, reply]).length;
      return reply;
    });
  }
  return counter;
}
