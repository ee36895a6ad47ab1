import { QueueException, SchemaOutdatedException } from '../contract/index.js';
import { describe } from '../internal/describe.js';
import { didYouMean } from '../internal/near-miss.js';
import { VERSION } from '../internal/version.generated.js';
import {
  exitCodeHelp,
  HELP_FLAG,
  helpColumns,
  helpRow,
  readFlags,
  usageError,
} from '../module/configuration/flags.js';
import { type Given, withDefaults } from '../module/configuration/option.js';
import { errorText } from '../queue/index.js';
import { type Command, type ExitCode, exitCodeOf } from './command.js';
import { BATCH_COMMANDS } from './commands/batches.js';
import { BULLMQ_COMMANDS } from './commands/bullmq.js';
import { dashboardCommand } from './commands/dashboard.js';
import { demandCommand } from './commands/demand.js';
import { doctorCommand } from './commands/doctor.js';
import { jobEraseCommand } from './commands/erase.js';
import { FAILED_COMMANDS } from './commands/failed.js';
import { historyClearCommand } from './commands/history.js';
import { jobCancelCommand, jobRescheduleCommand, jobSearchCommand, jobShowCommand } from './commands/jobs.js';
import { LIMIT_COMMANDS } from './commands/limits.js';
import { migrateCommand } from './commands/migrate.js';
import { metricsClearCommand, workersCommand } from './commands/monitoring.js';
import { moveCommand } from './commands/move.js';
import { clearCommand, pauseCommand, resumeCommand } from './commands/queues.js';
import { jobRerunCommand } from './commands/rerun.js';
import { SCHEDULE_COMMANDS } from './commands/schedules.js';
import { statsCommand } from './commands/stats.js';
import { STEPS_COMMANDS } from './commands/steps.js';
import { configureConnections, type Surroundings } from './configure.js';
import { warnOfOtherTables } from './locations.js';
import { COMMON_OPTIONS } from './options.js';
import { type OutputStream, shellWord, Terminal } from './terminal.js';
import { shownUrlFlag, suggestUrlFlags } from './url-flag.js';

export const COMMANDS: readonly Command[] = [
  statsCommand,
  workersCommand,
  ...FAILED_COMMANDS,
  jobShowCommand,
  jobSearchCommand,
  jobCancelCommand,
  jobRescheduleCommand,
  jobRerunCommand,
  jobEraseCommand,
  ...STEPS_COMMANDS,
  historyClearCommand,
  metricsClearCommand,
  ...BATCH_COMMANDS,
  ...SCHEDULE_COMMANDS,
  ...LIMIT_COMMANDS,
  demandCommand,
  pauseCommand,
  resumeCommand,
  clearCommand,
  moveCommand,
  ...BULLMQ_COMMANDS,
  migrateCommand,
  doctorCommand,
  dashboardCommand,
];

const SUGGESTED = new RegExp(
  `npx kinetis-queue (${COMMANDS.map(({ name }) => name).join('|')})(?![\\w-])`,
  'g',
);

/** The parts of a process that a command uses. */
interface CommandProcess extends Surroundings {
  /** The arguments after the program's name. */
  readonly argv: readonly string[];
  readonly out: OutputStream;
  readonly err: OutputStream;
  readonly stop: AbortSignal;
}

/** Runs one command line and returns its exit code. Never rejects. */
export async function runCommand(process: CommandProcess): Promise<ExitCode> {
  try {
    return await run(process);
  } catch (error) {
    new Terminal(process.out, process.err).note(formatError(error));
    return exitCodeOf(error);
  }
}

async function run(process: CommandProcess): Promise<ExitCode> {
  const { argv, env, folder, out, err, stop } = process;
  if (['help', '--help', '-h'].includes(argv[0] ?? 'help')) {
    out.write(overview());
    return 0;
  }
  if (['version', '--version', '-v'].includes(argv[0] ?? '')) {
    out.write(`${VERSION}\n`);
    return 0;
  }
  const command = findCommand(argv);
  const options = { ...command.options, ...COMMON_OPTIONS };
  const { help, given } = readFlags(options, argv.slice(command.name.split(' ').length), command.positional);
  if (help) {
    out.write(commandHelp(command));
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

function findCommand(argv: readonly string[]): Command {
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

const HELP_FOOTER = [
  'Connections come from --url or --config, else from the file that "kinetis-queue" in package.json names, else from\n' +
    'environment variables. See docs/reference/commands.md.',
  exitCodeHelp('Success.', 'The command was rejected, did not finish, or found a problem.'),
];

function overview(): string {
  return [
    'Inspects and manages job queues without starting the application.',
    '  npx kinetis-queue <command> [flags]',
    helpColumns(COMMANDS.map(({ name, summary }) => [name, summary])),
    'Run `npx kinetis-queue <command> --help` to see the flags of a command, and `--version` for the version.',
    ...HELP_FOOTER,
  ].join('\n\n');
}

function commandHelp({ name, summary, details, options, positional }: Command): string {
  return [
    summary,
    `  npx kinetis-queue ${name}${positional ? ` <${positional}>` : ''} [flags]`,
    helpColumns([...Object.values({ ...options, ...COMMON_OPTIONS }).map(helpRow), HELP_FLAG]),
    ...(details === undefined ? [] : [details.join('\n')]),
    ...HELP_FOOTER,
  ].join('\n\n');
}
