import type { LoggerService } from '@nestjs/common';

/** Nest 10 gives this warning whenever a busy machine delays it by 10 ms. */
export const isAboutSlowBoot = (message: unknown): boolean =>
  typeof message === 'string' && message.includes('ms to serialize');

/** Keeps what an application or a worker logs. */
export class LogLines implements LoggerService {
  readonly lines: { level: string; message: unknown }[] = [];
  readonly log = (message: unknown): void => this.#keep('log', message);
  readonly warn = (message: unknown): void =>
    isAboutSlowBoot(message) ? undefined : this.#keep('warn', message);
  readonly error = (message: unknown): void => this.#keep('error', message);
  readonly debug = (message: unknown): void => this.#keep('debug', message);
  readonly verbose = (message: unknown): void => this.#keep('verbose', message);
  readonly fatal = (message: unknown): void => this.#keep('fatal', message);

  /** Each line as `level: message`. */
  get texts(): string[] {
    return this.lines.map(
      ({ level, message }) => `${level}: ${typeof message === 'string' ? message : JSON.stringify(message)}`,
    );
  }

  /** The objects that the worker logged for one event. */
  event(name: string): Record<string, unknown>[] {
    return this.lines.flatMap(({ message }) =>
      typeof message === 'object' && message !== null && 'event' in message && message.event === name
        ? [message as Record<string, unknown>]
        : [],
    );
  }

  /** The warnings that mention `text`, as JSON. */
  warnings(text = ''): string[] {
    const all = this.lines.filter(({ level }) => level === 'warn');
    return all.map(({ message }) => JSON.stringify(message)).filter((line) => line.includes(text));
  }

  #keep(level: string, message: unknown): void {
    this.lines.push({ level, message });
  }
}
