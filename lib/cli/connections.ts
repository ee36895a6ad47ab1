import { Queue } from '../api/index.js';
import { type BackendContext, GIVEN_FEATURES, QueueConfigurationException } from '../contract/index.js';
import { countInboxWithoutOption } from '../features/inbox/index.js';
import { linkOutbox, type Outbox } from '../features/outbox/index.js';
import { findIgnoredVariable } from '../module/configuration/ignored-variables.js';
import { inspectEnvironment } from '../module/configuration/inspect-environment.js';
import { type Environment, Variables } from '../module/configuration/variables.js';
import { assertBackend, type ConnectionFactories, quoted } from '../module/connections.js';
import {
  dotEnvAdvice,
  environmentFactories,
  environmentFactory,
  environmentNames,
  type GivenServer,
} from '../module/environment-connections.js';
import { createConnection } from '../module/features.js';
import { ConnectionDirectory, DEFAULT_CONNECTION, QueueConnection } from '../queue/index.js';
import { type NamedFile, readConfigFile } from './config-file.js';
import { CommandRefusedException } from './exit-codes.js';
import { describeBackend } from './locations.js';
import { CONNECTION } from './options.js';
import { holdsOwnRecords, protectingRecords, type Selection } from './unconfigured-store.js';

type Warn = (message: string) => void;

interface ConnectionsOptions {
  readonly environment: Environment;
  /** The values of `--url`, `--config`, `--env-file` and `--connection`. The two files may come from package.json. */
  readonly server: GivenServer | undefined;
  readonly config: NamedFile | undefined;
  readonly envFile: string | undefined;
  readonly connection: string | undefined;
  readonly folder: string;
  readonly dependsOnMikroOrm: boolean;
  readonly note: (line: string) => void;
  readonly warn: Warn;
}

/** Opens the connections that a command asks for, and closes them when it ends. */
export class Connections {
  readonly #options: ConnectionsOptions;
  readonly #directory = new ConnectionDirectory();
  readonly #used = new Set<QueueConnection>();
  #factories: ConnectionFactories | undefined;

  constructor(options: ConnectionsOptions) {
    this.#options = options;
  }

  /** Opens the selected connection and its state store. `neededBy` requires a store. */
  async open(neededBy?: string): Promise<Queue> {
    const queue = await this.openFor({});
    if (neededBy !== undefined) queue.connection.state(neededBy);
    return queue;
  }

  /** Like `open()`. The selected jobs help to find a state store that is not configured. */
  async openFor(selection: Selection, name?: string): Promise<Queue> {
    const queue = await this.openJobs(name);
    await this.openStateStore(queue.connection, undefined, selection);
    await this.openOutbox(queue.connection);
    return this.protect(queue);
  }

  /** Without a state store, the returned queue rejects changes to the jobs that need one. */
  protect(queue: Queue): Queue {
    return mayMissStore(queue.connection)
      ? new Queue(protectingRecords(queue.connection), this.#directory)
      : queue;
  }

  /** Like `open()`, for every connection that the CLI can use, unless `--connection` or `--url` names one. */
  async openAll(): Promise<Queue[]> {
    const queues: Queue[] = [];
    const isNamed = this.#options.connection ?? this.#options.server;
    for (const name of isNamed ? [] : Object.keys(await this.#readFactories())) {
      const connection = await this.#create(name, this.#options.warn);
      const { durable, delivers } = connection.backend.capabilities;
      if (durable && delivers) queues.push(await this.openFor({}, name));
    }
    return queues.length > 0 ? queues : [await this.open()];
  }

  /**
   * Opens a connection without its state store, so that a problem of the store does not block the command. Defaults to
   * `--connection`, then `QUEUE_CONNECTION_NAME`.
   */
  async openJobs(name = this.#selected(), warn = this.#options.warn): Promise<Queue> {
    const connection = await this.#create(name, warn);
    assertShared(connection);
    await this.#announce(connection);
    return new Queue(connection, this.#directory);
  }

  /** Gives a connection its state store. Returns the connection whose server that is, or null if it is off. */
  async openStateStore(
    connection: QueueConnection,
    warn?: Warn,
    selection: Selection = {},
  ): Promise<QueueConnection | null> {
    // The search fails on a broker, and without the store's permissions.
    if (mayMissStore(connection))
      connection.settings.stateStore ||= await holdsOwnRecords(connection, selection).catch(() => false);
    await this.#createIfConfigured(connection.stateStoreName, warn);
    return this.#directory.linkStateStore(connection);
  }

  /** For a command that also works without the state store. Its counts then leave out the parked jobs. */
  async tryStateStore({ connection }: Queue): Promise<void> {
    if (!connection.hasStateStore) await this.openStateStore(connection).catch(() => undefined);
  }

  /** Opens the connection that holds the outbox, and returns the outbox or null. */
  async openOutbox(connection: QueueConnection, warn?: Warn): Promise<Outbox | null> {
    await this.#createIfConfigured(connection.settings.outbox ?? null, warn);
    return linkOutbox(this.#directory, connection);
  }

  /**
   * Links the connections whose state store is `holder`, which then checks the permissions that they need. This also opens the
   * connection of the holder's own state store, whose warnings go to `warn`.
   */
  async linkUsersOf(holder: QueueConnection, warn?: Warn): Promise<void> {
    for (const name of Object.keys(await this.#readFactories())) {
      // The command is about one connection, so another that it cannot open is not its concern.
      const report = (message: string): void =>
        name === holder.stateStoreName ? warn?.(message) : undefined;
      const connection = await this.#create(name, report).catch(() => null);
      if (connection?.stateStoreName === holder.name) connection.useStateStore(holder);
    }
  }

  /** Names the flag, the file or the variables that the connections come from. */
  origin(): string {
    const { config, server } = this.#options;
    if (server !== undefined) return '--url';
    return config === undefined
      ? `the variables ${this.#inspect().used.join(', ')}`
      : `the file ${config.name}`;
  }

  /** The connections that the command has opened for their jobs, their state store or their outbox. */
  get used(): readonly QueueConnection[] {
    return [...this.#used];
  }

  /** The names of all configured connections, once one has been opened. */
  get names(): readonly string[] {
    return Object.keys(this.#factories ?? {});
  }

  get hasEnvFile(): boolean {
    return this.#options.envFile !== undefined;
  }

  /** Whether the command has looked for a connection in the variables, and could not create any. */
  get foundNone(): boolean {
    const { config, server } = this.#options;
    if (config !== undefined || server !== undefined) return false;
    return this.#factories !== undefined && this.#directory.all().length === 0;
  }

  async close(): Promise<void> {
    await Promise.allSettled(this.#directory.all().map(({ backend }) => backend.close()));
  }

  async #readFactories(): Promise<ConnectionFactories> {
    const { config } = this.#options;
    this.#factories ??= config === undefined ? this.#fromEnvironment() : await readConfigFile(config);
    return this.#factories;
  }

  async #createIfConfigured(name: string | null, warn = this.#options.warn): Promise<void> {
    if (name !== null && Object.hasOwn(await this.#readFactories(), name))
      await this.#announce(await this.#create(name, warn));
  }

  /** Says once where a connection keeps its data, before the command reads or changes any. */
  async #announce(connection: QueueConnection): Promise<void> {
    if (this.#used.has(connection)) return;
    if (this.#options.config !== undefined) await this.#assertNoIgnoredVariable();
    this.#used.add(connection);
    this.#options.note(`Using "${connection.name}": ${await describeBackend(connection.backend)}`);
  }

  async #assertNoIgnoredVariable(): Promise<void> {
    const find = () => findIgnoredVariable(this.#directory.all(), this.#options.environment);
    if ((await find()) === null) return;
    // The file may pass the variable to a connection that this command has not opened.
    for (const name of this.names) await this.#create(name, this.#options.warn).catch(() => undefined);
    const ignored = await find();
    if (ignored !== null) throw ignored;
  }

  async #create(name: string, warn: Warn): Promise<QueueConnection> {
    const opened = this.#directory.all().find((connection) => connection.name === name);
    if (opened !== undefined) return opened;
    const { config, server, environment } = this.#options;
    const factories = await this.#readFactories();
    const factory = factories[name];
    if (factory === undefined) {
      const advice =
        config === undefined
          ? `QUEUE_CONNECTIONS.${dotEnvAdvice(environment, this.#reader)}`
          : `${config.name}.`;
      throw new QueueConfigurationException(
        `There is no connection "${name}". Use one of ${quoted(Object.keys(factories))}, or add it to ${advice}`,
      );
    }
    const backend: unknown = await factory(backendContext(name, warn));
    assertBackend(name, backend);
    countInboxWithoutOption(backend);
    const connection = createConnection({ name, backend, reporter: { warn, error: warn } });
    this.#directory.add(connection);
    if (name === DEFAULT_CONNECTION && config === undefined && server === undefined)
      this.#warnOfMikroOrm(warn);
    return connection;
  }

  get #reader() {
    const { folder, envFile } = this.#options;
    return { isCli: true, hasMikroOrm: false, folder, envFile };
  }

  #selected(): string {
    const { connection, environment } = this.#options;
    return connection ?? new Variables(environment).read(CONNECTION) ?? DEFAULT_CONNECTION;
  }

  #inspect() {
    const { environment } = this.#options;
    return inspectEnvironment(environment, environmentNames(environment), false);
  }

  #fromEnvironment(): ConnectionFactories {
    for (const warning of this.#inspect().warnings) this.#options.warn(warning);
    const { environment, server } = this.#options;
    const factories = environmentFactories(environment, this.#reader);
    if (server === undefined) return factories;
    const name = this.#selected();
    return {
      ...factories,
      [name]: environmentFactory(new Variables(environment, name), this.#reader, server),
    };
  }

  /** The CLI cannot see whether the application registers MikroORM, in which case it ignores `DATABASE_URL`. */
  #warnOfMikroOrm(warn: Warn): void {
    if (!this.#inspect().used.includes('DATABASE_URL') || !this.#options.dependsOnMikroOrm) return;
    warn(
      "This command uses DATABASE_URL, but an application that registers MikroORM keeps its jobs in MikroORM's " +
        'database. Pass --url or set DB_URL to confirm the database.',
    );
  }
}

/** Only an explicit `false` says that the application has no state store. */
export function mayMissStore({ hasStateStore, backend }: QueueConnection): boolean {
  return !hasStateStore && GIVEN_FEATURES.get(backend)?.stateStore !== false;
}

export function backendContext(connection: string, warn: Warn): BackendContext {
  return {
    connection,
    resolve() {
      throw new QueueConfigurationException(
        "The CLI does not start the application, so it cannot use the application's providers. Give the backend its " +
          'own URL or connection settings.',
      );
    },
    runInline: () =>
      Promise.reject(
        new QueueConfigurationException('The CLI cannot run jobs. Use a backend that stores them.'),
      ),
    warn,
  };
}

/** With a backend that lives in one process, a command would see only its own empty store. */
function assertShared({ name, backend }: QueueConnection): void {
  const { durable, delivers } = backend.capabilities;
  if (durable && delivers) return;
  throw new CommandRefusedException(
    `The CLI cannot use the connection "${name}", because the ${backend.driver} backend ` +
      `${delivers ? "keeps its jobs inside the application's process" : 'does not store jobs'}. ` +
      'Select another connection with --connection.',
  );
}
