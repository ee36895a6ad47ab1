import { inspect } from 'node:util';
import { ConsoleLogger, Logger, type LogLevel } from '@nestjs/common';

/** Passes a worker's entries to the application's logger, which can be replaced at any time. */
export class NestWorkerLogger extends Logger {
  constructor() {
    super('QueueWorker');
  }

  /** A `debug` method other than Nest's may ignore the levels, so it gets every entry. */
  get hidesDebug(): boolean {
    const target = this.localInstance as Partial<ConsoleLogger> | undefined;
    if (target?.debug === undefined) return true;
    return target.debug === ConsoleLogger.prototype.debug && target.isLevelEnabled?.('debug') === false;
  }
}

/** The logger of a standalone worker. It writes each entry on one line, as JSON unless the output is a terminal. */
export function defaultLogger(): ConsoleLogger {
  const isTerminal = process.stdout.isTTY;
  if (!('printAsJson' in ConsoleLogger.prototype))
    return isTerminal ? new Nest10TerminalLogger() : new Nest10JsonLogger();
  return new ConsoleLogger(isTerminal ? { compact: true, breakLength: Infinity } : { json: true });
}

function oneLine(message: unknown): string {
  return inspect(message, { compact: true, breakLength: Infinity });
}

/** Nest 10 has no `compact` option, and spreads an object over many lines. */
class Nest10TerminalLogger extends ConsoleLogger {
  protected override stringifyMessage(message: unknown, level: LogLevel): string {
    return super.stringifyMessage(typeof message === 'object' ? oneLine(message) : message, level);
  }
}

/** Nest 10 has no `json` option. This writes the format of later versions, except that a stack gets its own entry. */
class Nest10JsonLogger extends ConsoleLogger {
  protected override printMessages(
    messages: unknown[],
    context = '',
    level: LogLevel = 'log',
    stream: 'stdout' | 'stderr' = 'stdout',
  ): void {
    for (const message of messages) {
      const entry = {
        level,
        pid: process.pid,
        timestamp: Date.now(),
        message,
        context: context || undefined,
      };
      let line: string;
      try {
        line = JSON.stringify(entry, (_key, value) => (value instanceof Error ? oneLine(value) : value));
      } catch {
        // The message contains a bigint or a cycle.
        line = JSON.stringify({ ...entry, message: oneLine(message) });
      }
      process[stream].write(`${line}\n`);
    }
  }

  protected override printStackTrace(stack: string): void {
    if (stack) this.printMessages([stack], '', 'error', 'stderr');
  }
}
