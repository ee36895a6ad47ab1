import { usageOf } from '../module/configuration/help.js';
import type { Option } from '../module/configuration/option.js';
import type { Command } from './command.js';
import { COMMON_OPTIONS } from './options.js';

const EXIT_CODES = [
  'Exit codes:',
  '  0   Success.',
  '  1   The command was rejected, did not finish, or found a problem.',
  '  64  Invalid flags or configuration, or an outdated schema.',
  '  69  The server is unreachable.',
  '  70  Internal error.',
];

const CONNECTIONS = [
  'Connections are read from environment variables (see docs/configuration.md) or from --config.',
];

/** What `--help` prints without a command. */
export function overview(commands: readonly Command[]): string {
  return [
    'Inspects and manages job queues without starting the application.',
    '',
    '  npx kinetis-queue <command> [flags]',
    '',
    ...columns(commands.map(({ name, summary }) => [name, summary])),
    '',
    'Run `npx kinetis-queue <command> --help` to see the flags of a command.',
    '',
    ...CONNECTIONS,
    '',
    ...EXIT_CODES,
    '',
  ].join('\n');
}

/** What `--help` prints for a command. */
export function helpOf({ name, summary, remarks, options }: Command): string {
  const rows = Object.values<Option<unknown>>({ ...options, ...COMMON_OPTIONS }).flatMap((option) =>
    option.flag === null ? [] : [[usageOf(option.flag, option.takes), remarkOf(option)] as const],
  );
  return [
    summary,
    '',
    `  npx kinetis-queue ${name} [flags]`,
    '',
    ...columns([...rows, ['--help', 'Show this help.']]),
    '',
    ...(remarks.length === 0 ? [] : [...remarks, '']),
    ...CONNECTIONS,
    '',
    ...EXIT_CODES,
    '',
  ].join('\n');
}

function remarkOf({ summary, variable, otherwise }: Option<unknown>): string {
  const from = variable === null ? '' : ` [${variable}]`;
  return `${summary}${from} Default: ${otherwise}.`;
}

function columns(rows: readonly (readonly [string, string])[]): readonly string[] {
  const width = Math.max(...rows.map(([left]) => left.length)) + 2;
  return rows.map(([left, right]) => `  ${left.padEnd(width)}${right}`);
}
