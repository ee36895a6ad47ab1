import { inspect } from 'node:util';
import { ConsoleLogger, Logger, type LoggerService, type LogLevel } from '@nestjs/common';
import { printable } from '../../internal/describe.js';
import { DEFAULT_CONNECTION } from '../../queue/index.js';

/** Passes a worker's entries to the application's logger, which can be replaced at any time. */
export class NestWorkerLogger extends Logger {
  readonly #target: LoggerService | undefined;

  /** `target` is for a process without an application. */
  constructor(target?: LoggerService) {
    super('QueueWorker');
    this.#target = target;
  }

  override get localInstance(): LoggerService {
    return this.#target ?? super.localInstance;
  }

  /** A `debug` method other than Nest's may ignore the levels, so it gets every entry. */
  get hidesDebug(): boolean {
    const target = this.localInstance as Partial<ConsoleLogger> | undefined;
    if (target?.debug === undefined) return true;
    return target.debug === ConsoleLogger.prototype.debug && target.isLevelEnabled?.('debug') === false;
  }

  override debug(entry: object | string): void {
    super.debug(this.#forTarget(entry));
  }

  override log(entry: object | string): void {
    super.log(this.#forTarget(entry));
  }

  override warn(entry: object | string): void {
    super.warn(this.#forTarget(entry));
  }

  override error(entry: object | string): void {
    super.error(this.#forTarget(entry));
  }

  /** Nest's own text logger gets a sentence, except for the collected logs of production. Every other logger gets the fields. */
  #forTarget(entry: object | string): object | string {
    if (typeof entry === 'string') return entry;
    const target = this.localInstance as { readonly options?: { readonly json?: boolean } } | undefined;
    const isText = target?.options?.json !== true && target?.constructor === ConsoleLogger;
    const wantsSentence = isText && (process.stdout.isTTY || process.env['NODE_ENV'] !== 'production');
    return wantsSentence ? lineOf(entry as LogFields) : entry;
  }
}

type LogFields = Readonly<Record<string, unknown>> & { readonly msg: string };

/** The message has the job's name, and the line begins with the worker's process id. */
const UNLISTED_FIELDS = ['msg', 'job', 'worker', 'stack'];
const MAX_FIELD_LENGTH = 200;

/** Returns an entry's message with its whole error, then the other fields, and where the error was thrown. */
function lineOf(entry: LogFields): string {
  const { msg, error, reason, warning, stack } = entry;
  const detail = error ?? reason ?? warning;
  const sentence =
    msg.endsWith('…') && typeof detail === 'string' ? `${msg.split(': ', 1).join('')}: ${detail}` : msg;
  const fields = Object.entries(entry).flatMap(([name, value]) => {
    if (UNLISTED_FIELDS.includes(name) || value === null || value === undefined) return [];
    if (name === 'connection' && value === DEFAULT_CONNECTION) return [];
    const text = textOf(value);
    if (text === '' || sentence.endsWith(`: ${text}`)) return [];
    const isCut = typeof value === 'object' && text.length > MAX_FIELD_LENGTH;
    return `${name}=${isCut ? `${text.slice(0, MAX_FIELD_LENGTH)}…` : text}`;
  });
  return printable([`${sentence} (${fields.join(' ')})`, ...framesOf(stack)].join(' '));
}

/** A terminal shows only the first frame. Other output may be a server's log, and so the only record of the stack. */
function framesOf(stack: unknown): string[] {
  const frames = typeof stack === 'string' ? (stack.match(/(?<=^ +)at .*/gm) ?? []) : [];
  return process.stdout.isTTY ? frames.slice(0, 1) : frames;
}

function textOf(value: unknown): string {
  if (Array.isArray(value)) return value.join(', ');
  return typeof value === 'object' ? JSON.stringify(value) : String(value);
}

/** The logger of a standalone worker. It writes each entry on one line, as JSON unless a developer reads it. */
export function defaultLogger(): ConsoleLogger {
  if (isReadByDeveloper()) return new ConsoleLogger();
  return 'printAsJson' in ConsoleLogger.prototype
    ? new ConsoleLogger({ json: true })
    : new Nest10JsonLogger();
}

/**
 * Many servers set no NODE_ENV, so a pipe without it must get JSON. A tool that passes the output on to a terminal, such as
 * `concurrently`, says so with FORCE_COLOR.
 */
function isReadByDeveloper(): boolean {
  const { NODE_ENV: environment, FORCE_COLOR: color = '0' } = process.env;
  if (process.stdout.isTTY) return true;
  return environment ? environment === 'development' : !['0', 'false'].includes(color);
}

function oneLine(message: unknown): string {
  return inspect(message, { compact: true, breakLength: Infinity });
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

/** `Test.createTestingModule()` installs a logger that hides warnings, unless the test sets another. */
export function hasTestingLogger(): boolean {
  return Object(Reflect.get(Logger, 'staticInstanceRef')).constructor?.name === 'TestingLogger';
}
