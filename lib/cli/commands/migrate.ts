import { canMigrate } from '../../contract/index.js';
import { usageError } from '../../module/configuration/flags.js';
import { SWITCH } from '../../module/configuration/option.js';
import type { QueueConnection } from '../../queue/index.js';
import { command, type CommandContext, CommandRefusedException } from '../command.js';
import { warnOfOtherTables } from '../locations.js';
import { CONNECTION } from '../options.js';

export const migrateCommand = command({
  details: [
    'It is safe to run on every deploy, even from several processes at once. Older code works with newer',
    'tables, so migrate before you start the new workers. Run the output of --sql on one connection.',
  ],
  options: {
    connection: CONNECTION,
    check: {
      ...SWITCH,
      flag: 'check',
      summary: 'Change nothing, and exit with code 1 if the tables are missing or outdated.',
    },
    sql: { ...SWITCH, flag: 'sql', summary: 'Change nothing, and print the pending SQL statements.' },
  },
  async run({ check, sql }, context) {
    const { terminal } = context;
    if (check && sql) throw usageError('--check and --sql cannot be used together.');
    const target = await connectionWithTables(context);
    const { name: connection, backend } = target;
    if (!canMigrate(backend)) {
      throw new CommandRefusedException(
        `There is nothing to migrate, because the ${backend.driver} backend of the connection "${connection}" has no tables.`,
      );
    }
    const { present, needed, statements } = await backend.schemaState();
    await warnOfOtherTables(target, terminal);
    if (sql) {
      terminal.printJson({ statements });
      for (const statement of statements) terminal.print(`${statement};\n`);
      if (statements.length === 0) terminal.note('The tables are up to date, so there is nothing to run.');
      return 0;
    }
    if (check) {
      const isCurrent = present >= needed;
      terminal.printJson({ connection, present, needed, isCurrent });
      terminal.print(`"${connection}": ${describeState(present, needed)}`);
      return isCurrent ? 0 : 1;
    }
    const version = await backend.migrate();
    terminal.printJson({ connection, before: present, version });
    terminal.print(`"${connection}": ${describeChange(present, version)}`);
    return 0;
  },
});

/** Returns the selected connection, or its outbox or state store if only that has tables. */
async function connectionWithTables({ connections, terminal }: CommandContext): Promise<QueueConnection> {
  const { connection } = await connections.openJobs();
  const { name, backend, stateStoreName } = connection;
  const noteStateStore = (): void =>
    terminal.note(
      `The state store of "${name}" is the connection "${stateStoreName}". If that uses SQL, repeat this command with ` +
        `--connection=${stateStoreName}.`,
    );
  const { outbox } = connection.settings;
  if (outbox !== undefined && !canMigrate(backend)) {
    if (![null, name, outbox].includes(stateStoreName)) noteStateStore();
    return (await connections.openJobs(outbox)).connection;
  }
  if (stateStoreName === null || stateStoreName === name) return connection;
  if (canMigrate(backend)) {
    noteStateStore();
    return connection;
  }
  const store = await connections.openStateStore(connection);
  return store !== null && canMigrate(store.backend) ? store : connection;
}

function describeState(present: number, needed: number): string {
  if (present >= needed) return `the tables are up to date (version ${present})`;
  const state = present === 0 ? 'the tables are missing' : `the tables are at version ${present}`;
  return `${state}, but version ${needed} is required. Run npx kinetis-queue migrate.`;
}

function describeChange(before: number, after: number): string {
  if (before === 0) return `created the tables (version ${after})`;
  return before < after
    ? `upgraded the tables from version ${before} to ${after}`
    : describeState(after, after);
}
