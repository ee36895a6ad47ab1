import type { INestApplicationContext } from '@nestjs/common';
import { runWorker } from '../../../lib/index.js';
import { LogLines } from '../../support/log-lines.js';

export interface Run {
  readonly ended: Promise<number>;
  /** What `exit` was called with. */
  readonly exits: readonly number[];
  readonly log: LogLines;
  /** The application, once it is initialized. */
  readonly app: Promise<INestApplicationContext>;
}

/** Starts a worker in this process, with a log and an exit of its own. */
export function start(
  module: Parameters<typeof runWorker>[0],
  argv: readonly string[] = [],
  configure: (app: INestApplicationContext) => void | Promise<void> = () => undefined,
  env: Record<string, string> = {},
): Run {
  const exits: number[] = [];
  const log = new LogLines();
  let ready: (app: INestApplicationContext) => void = () => undefined;
  const app = new Promise<INestApplicationContext>((resolve) => (ready = resolve));
  const ended = runWorker(module, {
    argv,
    env,
    logger: log,
    configure: async (created) => {
      await configure(created);
      ready(created);
    },
    exit: (code) => exits.push(code),
  });
  return { ended, exits, log, app };
}

/** The test runner talks to this process in the same way, and its listeners must not get the message. */
const RUNNER_LISTENERS = process.listeners('message');

export function sendFromParent(message: string): void {
  for (const listener of process.listeners('message')) {
    if (!RUNNER_LISTENERS.includes(listener)) listener(message, undefined);
  }
}
