import {
  QueueException,
  QueueNotAdministrableException,
  QueueNotClearableException,
  QueueNotConsumableException,
  ServerRefused,
} from '../contract/index.js';
import type { OptionTable, Settings } from '../module/configuration/option.js';
import { exitCodeOf as workerExitCodeOf } from '../module/worker/run-worker.js';
import type { Outbox } from '../features/outbox/index.js';
import type { Queue } from '../api/index.js';
import type { QueueConnection } from '../queue/index.js';
import type { Terminal } from './terminal.js';

/** 0 is success and 1 is a rejection. The others come from BSD's sysexits: usage, server unavailable and internal error. */
export type ExitCode = 0 | 1 | 64 | 69 | 70;

export interface CommandContext {
  readonly terminal: Terminal;
  readonly connections: {
    /** Opens the selected connection and its state store, without contacting their servers. */
    open(): Promise<Queue>;
    /**
     * Opens a connection without its state store, so that a problem of the store does not block the command. Defaults to
     * `--connection`, then `QUEUE_CONNECTION_NAME`.
     */
    openJobs(name?: string, warn?: (message: string) => void): Promise<Queue>;
    /** Gives a connection its state store. Returns the connection whose server that is, or null if it is off. */
    openStateStore(
      connection: QueueConnection,
      warn?: (message: string) => void,
    ): Promise<QueueConnection | null>;
    /** Opens the connection that holds the outbox, and returns the outbox or null. */
    openOutbox(connection: QueueConnection, warn?: (message: string) => void): Promise<Outbox | null>;
    /** Links the connections whose state store is `holder`, which then reports the schema that they need. */
    linkUsersOf(holder: QueueConnection, warn?: (message: string) => void): Promise<void>;
    /** Names the file or the variables that the connections come from. */
    origin(): string;
  };
  /** Aborts on SIGINT or SIGTERM. */
  readonly stop: AbortSignal;
}

export interface Command<Options extends OptionTable = OptionTable> {
  /** One or two words, such as "stats" or "failed list". */
  readonly name: string;
  readonly summary: string;
  /** More lines for `--help`. */
  readonly details?: readonly string[];
  readonly options: Options;
  run(flags: Settings<Options>, context: CommandContext): Promise<ExitCode>;
}

/** Infers the types of a command's flags from its options. */
export function command<Options extends OptionTable>(definition: Command<Options>): Command {
  return definition as Command;
}

/** The command was rejected and changed nothing. */
export class CommandRefusedException extends QueueException {
  readonly code = 'QUEUE_COMMAND_REFUSED';
}

const REJECTIONS = [
  CommandRefusedException,
  QueueNotAdministrableException,
  QueueNotClearableException,
  QueueNotConsumableException,
  ServerRefused,
];

export function exitCodeOf(error: unknown): ExitCode {
  if (REJECTIONS.some((type) => error instanceof type)) return 1;
  const code = workerExitCodeOf(error);
  return code === 64 || code === 69 ? code : 70;
}
