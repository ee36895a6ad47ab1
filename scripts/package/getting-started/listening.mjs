import { once } from 'node:events';
import { connect } from 'node:net';
import { setTimeout } from 'node:timers/promises';

/** Waits until a local port accepts connections. Nest logs that it has started before it opens its port. */
export async function untilListening(port) {
  const deadline = performance.now() + 30_000;
  for (;;) {
    const socket = connect(Number(port), '127.0.0.1');
    try {
      await once(socket, 'connect');
      return;
    } catch (error) {
      if (performance.now() > deadline) throw error;
    } finally {
      socket.destroy();
    }
    await setTimeout(50);
  }
}
