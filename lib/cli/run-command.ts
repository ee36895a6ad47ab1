import { VERSION } from '../internal/version.generated.js';
import type { CommandProcess } from './execute-command.js';
import type { ExitCode } from './exit-codes.js';
import { overview } from './help.js';

/** Runs one command line and returns its exit code. `--help` and `--version` load neither Nest nor the rest of the library. */
export async function runCommand(process: CommandProcess): Promise<ExitCode> {
  const [first = 'help'] = process.argv;
  if (['help', '--help', '-h'].includes(first)) {
    process.out.write(overview());
    return 0;
  }
  if (['version', '--version', '-v'].includes(first)) {
    process.out.write(`${VERSION}\n`);
    return 0;
  }
  const { executeCommand } = await import('./execute-command.js');
  return executeCommand(process);
}
