// Private servers for measurements.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { connect } from 'node:net';
import { setTimeout as pause } from 'node:timers/promises';
import { freePort } from '../../test/support/network/free-port.mjs';

async function answers(port, withinMs) {
  const until = Date.now() + withinMs;
  while (Date.now() < until) {
    const socket = connect({ host: '127.0.0.1', port });
    const open = await Promise.race([
      once(socket, 'connect').then(
        () => true,
        () => false,
      ),
      pause(500, false),
    ]);
    socket.destroy();
    if (open) return true;
    await pause(20);
  }
  return false;
}

/** Starts a server on a free port. Returns the port, the process id and a function that stops the server with `signal`. */
export async function startServer(command, argsOf, { signal = 'SIGKILL', detached }) {
  const port = await freePort();
  const child = spawn(command, argsOf(port), { stdio: 'ignore', detached });
  if (detached) process.once('exit', () => child.kill(signal));
  const failed = once(child, 'error').then(([error]) => {
    throw error;
  });
  if (!(await Promise.race([answers(port, 10_000), failed]))) throw new Error(`${command} did not start`);
  failed.catch(() => {});
  return {
    port,
    pid: child.pid,
    async end() {
      // Ctrl-C in a terminal may have stopped the server already.
      if (child.exitCode !== null || child.signalCode !== null) return;
      child.kill(signal);
      await once(child, 'exit');
    },
  };
}
