import { QueueException, SchemaOutdatedException } from '../contract/index.js';
import { describe } from '../internal/describe.js';
import { helpColumns } from '../internal/help-text.js';
import { didYouMean } from '../internal/near-miss.js';
import { HELP_FLAG, helpRow, readFlags, usageError } from '../module/configuration/flags.js';
import { type Given, withDefaults } from '../module/configuration/option.js';
import { errorText } from '../queue/index.js';
import { type Command, type ExitCode, exitCodeOf } from './command.js';
import { COMMANDS, type ListedCommand } from './command-list.js';
import { configureConnections, type Surroundings } from './configure.js';
import { HELP_FOOTER } from './help.js';
import { warnOfOtherTables } from './locations.js';
import { COMMON_OPTIONS } from './options.js';
import { type OutputStream, shellWord, Terminal } from './terminal.js';
import { shownUrlFlag, suggestUrlFlags } from './url-flag.js';

const SUGGESTED = new RegExp(
  `npx kinetis-queue (${COMMANDS.map(({ name }) => name).join('|')})(?![\\w-])`,
  'g',
);

/** The parts of a process that a command uses. */
export interface CommandProcess extends Surroundings {
  /** The arguments after the program's name. */
  readonly argv: readonly string[];
  readonly out: OutputStream;
  readonly err: OutputStream;
  readonly stop: AbortSignal;
}

/** Finds the command of a command line, runs it and returns its exit code. Never rejects. */
export async function executeCommand(process: CommandProcess): Promise<ExitCode> {
  try {
    return await run(process);
  } catch (error) {
    new Terminal(process.out, process.err).note(formatError(error));
    return exitCodeOf(error);
  }
}

async function run(process: CommandProcess): Promise<ExitCode> {
  const { argv, env, folder, out, err, stop } = process;
  const listed = findCommand(argv);
  const command = await listed.load();
  const options = { ...command.options, ...COMMON_OPTIONS };
  const { help, given } = readFlags(options, argv.slice(listed.name.split(' ').length), command.positional);
  if (help) {
    out.write(commandHelp(listed, command));
    return 0;
  }
  const { url, config, envFile, json }: Given<typeof COMMON_OPTIONS> = given;
  if (url !== undefined && config !== undefined)
    throw usageError('--url and --config cannot be used together.');
  const flags = Object.entries({ url: url && shownUrlFlag(url, env), config, 'env-file': envFile }).map(
    ([flag, value]) => (value === undefined ? '' : ` --${flag}=${shellWord(value)}`),
  );
  const terminal = new Terminal(out, err, json, (text) =>
    text.replaceAll(SUGGESTED, (suggested) => suggested + flags.join('')),
  );
  const connections = configureConnections(given, process, terminal);
  try {
    return await command.run(withDefaults(options, given), { terminal, connections, stop });
  } catch (error) {
    if (error instanceof SchemaOutdatedException)
      for (const connection of connections.used) await warnOfOtherTables(connection, terminal);
    terminal.note(formatError(error));
    if (connections.foundNone)
      for (const advice of suggestUrlFlags(argv, env, connections.hasEnvFile ? null : folder))
        err.write(`${advice}\n`);
    return exitCodeOf(error);
  } finally {
    terminal.noteUnsearched();
    await connections.close();
  }
}

function findCommand(argv: readonly string[]): ListedCommand {
  const [first = '', second = ''] = argv;
  const command = COMMANDS.find(({ name }) => name === first || name === `${first} ${second}`);
  if (command !== undefined) return command;
  const names = COMMANDS.map(({ name }) => name.split(' '));
  const subcommands = names.flatMap(([group, word = '']) => (group === first ? word : []));
  if (subcommands.length > 0) {
    const got = second === '' || second.startsWith('-') ? 'nothing' : describe(second);
    throw usageError(
      `"${first}" must be followed by one of ${subcommands.join(', ')}, but got ${got}.${didYouMean(second, subcommands)}`,
    );
  }
  const words = [...new Set(names.map(([word = '']) => word))];
  const got = first.startsWith('-') ? `the flag ${first.split('=')[0]}` : describe(first);
  throw usageError(
    `The first argument must be a command (${words.join(', ')}), but got ${got}.${didYouMean(first, words)}`,
  );
}

/** An expected error is shown as its message, and any other error with its stack. */
function formatError(error: unknown): string {
  if (!(error instanceof Error)) return errorText(error).message;
  if (!(error instanceof QueueException)) return error.stack ?? error.message;
  return error.cause instanceof QueueException ? `${error.message}\n${error.cause.message}` : error.message;
}

function commandHelp({ name, summary }: ListedCommand, { details, options, positional }: Command): string {
  return [
    summary,
    `  npx kinetis-queue ${name}${positional ? ` <${positional}>` : ''} [flags]`,
    helpColumns([...Object.values({ ...options, ...COMMON_OPTIONS }).map(helpRow), HELP_FLAG]),
    ...(details === undefined ? [] : [details.join('\n')]),
    ...HELP_FOOTER,
  ].join('\n\n');
}
