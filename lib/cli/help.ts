import { exitCodeHelp, helpColumns } from '../internal/help-text.js';
import { COMMANDS } from './command-list.js';

export const HELP_FOOTER = [
  'Connections come from --url or --config, else from the file that "kinetis-queue" in package.json names, else from\n' +
    'environment variables. See docs/reference/commands.md.',
  exitCodeHelp('Success.', 'The command was rejected, did not finish, or found a problem.'),
];

export function overview(): string {
  return [
    'Inspects and manages job queues without starting the application.',
    '  npx kinetis-queue <command> [flags]',
    helpColumns(COMMANDS.map(({ name, summary }) => [name, summary])),
    'Run `npx kinetis-queue <command> --help` to see the flags of a command, and `--version` for the version.',
    ...HELP_FOOTER,
  ].join('\n\n');
}
