import type { OptionTable, Settings } from '../module/configuration/option.js';
import type { Connections } from './connections.js';
import type { ExitCode } from './exit-codes.js';
import type { Terminal } from './terminal.js';

export * from './exit-codes.js';

export interface CommandContext {
  readonly terminal: Terminal;
  readonly connections: Connections;
  /** Aborts on SIGINT or SIGTERM. */
  readonly stop: AbortSignal;
}

/** Its name and summary are in command-list.ts. */
export interface Command<Options extends OptionTable = OptionTable> {
  /** More lines for `--help`. */
  readonly details?: readonly string[];
  readonly options: Options;
  /** The flag whose value may also be given without its name. */
  readonly positional?: string;
  run(flags: Settings<Options>, context: CommandContext): Promise<ExitCode>;
}

/** Infers the types of a command's flags from its options. */
export function command<Options extends OptionTable>(definition: Command<Options>): Command {
  return definition as Command;
}
