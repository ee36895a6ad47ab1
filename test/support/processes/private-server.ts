import { waitFor } from '../eventually.js';
import { ServerChild } from './server-process.js';

/** A private database server on a free port. Its files survive a kill. */
export interface PrivateServer {
  readonly port: number;
  /** Starts it, and resolves when it accepts connections. */
  start(): Promise<void>;
  /** Sends SIGKILL to all of its processes. */
  kill(): Promise<void>;
  /** Freezes all of its processes. Connections stay open but get no response. */
  freeze(): void;
  /** Resumes the frozen processes. */
  resume(): void;
  /** The process that was started last, null before the first start. */
  readonly pid: number | null;
  /** Ends it and removes its files. */
  remove(): Promise<void>;
}

export interface PrivateServerOptions {
  readonly name: string;
  readonly port: number;
  readonly command: readonly [string, ...string[]];
  /** What the server prints when it accepts connections. */
  readonly ready: RegExp;
  readonly removeFiles: () => void;
}

const START_DEADLINE_MS = 120_000;

/** Starts a server, and removes it if that fails, because its processes would keep this one alive. */
export async function started<Server extends PrivateServer>(server: Server): Promise<Server> {
  try {
    await server.start();
    return server;
  } catch (error) {
    await server.remove();
    throw error;
  }
}

/** The server that a command starts. */
export function privateServer(options: PrivateServerOptions): PrivateServer {
  const { name, port, command, ready, removeFiles } = options;
  let server: ServerChild | null = null;
  return {
    port,
    async start() {
      try {
        await waitFor(
          `the private ${name} to take connections`,
          () => {
            // Until the last process of a killed PostgreSQL is gone the new one refuses to start.
            if (server === null || server.ended) server = new ServerChild(command);
            return ready.test(server.output);
          },
          START_DEADLINE_MS,
        );
      } catch (error) {
        throw new Error(`${String(error)} It printed: ${server?.output}`, { cause: error });
      }
    },
    async kill() {
      await server?.kill();
    },
    freeze() {
      server?.freeze();
    },
    resume() {
      server?.resume();
    },
    get pid() {
      return server?.child.pid ?? null;
    },
    async remove() {
      await server?.kill();
      removeFiles();
    },
  };
}
