import { QueueConfigurationException } from '../../contract/index.js';
import { DEFAULT_CONNECTION } from '../../queue/index.js';
import { type Given, type Option, type OptionTable, readOption } from './option.js';

export type Environment = Readonly<Record<string, string | undefined>>;

/**
 * Kubernetes gives each pod variables for every service in its namespace. A service named "queue" adds `QUEUE_PORT`,
 * `QUEUE_SERVICE_HOST` and `QUEUE_PORT_6379_TCP=tcp://…`, which are not configuration.
 */
export function isPlatformVariable(variable: string, value: string): boolean {
  if (/^[a-z]+:\/\//.test(value) && /_PORT(_|$)/.test(variable)) return true;
  return /^QUEUE_(SERVICE_(HOST|PORT)|PORT$|PORT_\d+_)/.test(variable);
}

/** Node's `--env-file` makes a byte order mark part of the first variable's name. Returns the name as the user wrote it. */
export function intendedName(key: string): string {
  return key.trim().replace(/^export\s+/, '');
}

/** Returns a connection's name as it appears in variables: "big-ledger" becomes BIG_LEDGER. */
export function variableWord(connection: string): string {
  return connection.toUpperCase().replaceAll('-', '_');
}

export function variableOf({ variable = '' }: Option, connection = DEFAULT_CONNECTION): string {
  return variable.replace('<NAME>_', connection === DEFAULT_CONNECTION ? '' : `${variableWord(connection)}_`);
}

/** Returns the variable of an option, followed by its alias if it has one. */
export function variablesOf(option: Option, connection = DEFAULT_CONNECTION): string[] {
  const aliases = option.alias === undefined ? [] : [{ ...option, variable: option.alias }];
  return [option, ...aliases].map((each) => variableOf(each, connection));
}

/** Reads the variables of one connection. */
export class Variables {
  /** The key of each intended name. Listing `process.env` is slow, and in Kubernetes it can have thousands of keys. */
  readonly #keys: ReadonlyMap<string, string>;

  constructor(
    readonly environment: Environment,
    readonly connection = DEFAULT_CONNECTION,
  ) {
    this.#keys = new Map(Object.keys(environment).map((key) => [intendedName(key), key]));
  }

  /** Returns the value of a variable before any cleanup. */
  rawTextOf(variable: string): string | undefined {
    return this.environment[variable] ?? this.environment[this.#keys.get(variable) ?? variable];
  }

  /** Returns the value of a variable, or undefined if it is unset, empty or set by the platform. */
  textOf(variable: string): string | undefined {
    const text = this.rawTextOf(variable)?.trim() ?? '';
    return text === '' || isPlatformVariable(variable, text) ? undefined : text;
  }

  /** Returns the name that the user has set, or else the main name. */
  name(option: Option): string {
    const isSet = (variable: string): boolean => this.textOf(variable) !== undefined;
    return variablesOf(option, this.connection).find(isSet) ?? variableOf(option, this.connection);
  }

  text(option: Option): string | undefined {
    return option.variable === undefined ? undefined : this.textOf(this.name(option));
  }

  has(option: Option): boolean {
    return this.text(option) !== undefined;
  }

  read<Value>(option: Option<Value>): Value | undefined {
    const text = this.text(option);
    return text === undefined ? undefined : readOption(option, this.name(option), text);
  }

  /** Reads every option that is set. With `url`, a URL in another variable is rejected and never sent to a server. */
  readAll<Table extends OptionTable>(table: Table, url?: Option): Given<Table> {
    const given: Record<string, unknown> = {};
    for (const [key, option] of Object.entries(table)) {
      if (url !== undefined && option.acceptsUrl !== true && this.text(option)?.includes('://')) {
        throw this.error(option, `must not be a URL. Put the URL in ${this.name(url)}.`);
      }
      if (this.has(option)) given[key] = this.read(option);
    }
    return given as Given<Table>;
  }

  error(option: Option, problem: string): QueueConfigurationException {
    return new QueueConfigurationException(`${this.name(option)} ${problem}`);
  }
}
