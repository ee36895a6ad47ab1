// How a program talks to the test.
import { inspect, types } from 'node:util';
import { ConsoleLogger, type INestApplicationContext, type Type } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';

export type Operations = Record<string, (...args: never[]) => Promise<unknown>>;

/** The response with id 0 says that the client has started. */
export interface Response {
  readonly id: number;
  readonly result?: unknown;
  readonly error?: Error;
}

/** Resolves when the message has left the process. */
export function report(message: unknown): Promise<void> {
  return new Promise((resolve) => process.send?.({ message }, () => resolve()));
}

/** Starts an application, and lets the test call its operations until it sends SIGTERM. */
export async function serve(
  module: Type,
  operationsOf: (app: INestApplicationContext) => Promise<Operations>,
): Promise<void> {
  // A list of levels would also apply to the next program of this process.
  const logger = new ConsoleLogger({ logLevels: ['error'] });
  const app = await NestFactory.createApplicationContext(module, { logger, abortOnError: false });
  const operations = await operationsOf(app);
  process.once('SIGTERM', () => void app.close().then(() => process.exit(0)));
  process.on('call', (id: number, name: string, args: never[]) => {
    void Promise.resolve()
      .then(() => operations[name]!(...args))
      .then(
        (result) => report({ id, result }),
        // An error of better-sqlite3 would arrive without its message.
        (error: unknown) =>
          report({ id, error: types.isNativeError(error) ? error : new Error(inspect(error)) }),
      );
  });
  await report({ id: 0 });
}
